apiVersion: v2
name: cassiopeia
description: A replicated key-value database
type: application
version: 0.7.0
appVersion: "0.7.0"
# The sleep in preStop needs it.
kubeVersion: ">=1.30.0-0"
