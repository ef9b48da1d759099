# Settings of the agent. Each flag of `cassio agent --help-all` can stand here, without its dashes.
# Start it with: systemctl enable --now cassiopeia-agent
# After a change: systemctl restart cassiopeia-agent

# Some nodes of the cluster.
contact:
  - 127.0.0.1:9000

# Every program on this host can use the agent's grants, so it logs in as a user, not with the secret.
# An administrator makes the user and its two files, which the group cassiopeia must be able to read:
#   cassio users add web-hosts > agent-password
#   cassio cert ca > ca.crt
#   cassio grant web-hosts read services/
#   cassio grant web-hosts read hosts/
#   cassio grant web-hosts read maintenance/
#   cassio grant web-hosts write hosts/web-        # hosts whose names begin like this
#   cassio grant web-hosts write services/web/     # for each service
user: web-hosts
password-file: /etc/cassiopeia/agent-password
tls-ca: /etc/cassiopeia/ca.crt

# The copies from which the agent answers while it is cut off.
data: /var/lib/cassiopeia-agent

# Where other hosts reach this one. Default: its first IPv4 address that is not loopback.
# address: 10.0.0.5
# labels: { disk: ssd }

# Consul's routes and DNS, for the programs on this host.
listen: 127.0.0.1:8500
dns: 127.0.0.1:8600
# To listen on another address, for containers, the agent needs a token.
# http-token-file: /etc/cassiopeia/agent-token

# Keys that all users of this host may read through the agent, besides services and hosts.
# mirror: [config/]

# services:
#   - name: web
#     port: 8080
#     check: http://localhost:8080/health
#     tags: [v2]

# Files that follow the services. To write them and reload their programs, the agent must run as root:
#   sudo install -D -m 644 /usr/share/cassiopeia/agent-as-root.conf /etc/systemd/system/cassiopeia-agent.service.d/root.conf
#   sudo systemctl daemon-reload && sudo systemctl restart cassiopeia-agent
# files:
#   - template: nginx.liquid
#     file: /etc/nginx/upstreams.conf
#     check: nginx -t
#     run: systemctl reload nginx
