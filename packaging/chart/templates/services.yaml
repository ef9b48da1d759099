# Clients reach the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "cassiopeia.metadata" (list . "clients" "") | nindent 2 }}
spec:
  selector:
    {{- include "cassiopeia.labels" (list . "node") | nindent 4 }}
  ports: [{ name: cassio, port: 9000, targetPort: cassio }]
---
# This one gives each pod its name. Nodes have to find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "cassiopeia.metadata" (list . "node" "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "cassiopeia.labels" (list . "node") | nindent 4 }}
  ports: [{ name: cassio, port: 9000, targetPort: cassio }]
