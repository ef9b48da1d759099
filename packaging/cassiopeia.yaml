# Settings of the node that the service runs. Each flag of `cassio node --help-all` can stand here, without
# its dashes. After a change: systemctl restart cassiopeia

# Where the node listens. Others, and clients elsewhere, need an address that they can reach, such as 10.0.0.1:9000.
listen: 127.0.0.1:9000

# How this node comes to its cluster at its first start. `cassio members` changes later who is in it.
#   members: all nodes that found the cluster, this one included, the same list on each
#   join:    instead of members, some nodes of a cluster that runs already, which this one joins; or srv:NAME
#   add:     true, with join: the node takes its share of the data by itself
members:
  - 127.0.0.1:9000

data: /var/lib/cassiopeia

# The same on all nodes of a cluster: copy it from the first to the others.
secret-file: /etc/cassiopeia/secret

# Nodes encrypt with a certificate that they make from the secret. Add the names by which clients reach this one.
# tls-names: [db.example.com]

# Records logins, refusals, and changes of users and members.
# audit-log: /var/lib/cassiopeia/audit.jsonl

# Cores that serve requests: 1, 2, 4, 8, 16 or auto. Above 1, each needs a port after that of `listen`: for 4, open
# 9001 to 9004 before the restart. If the node has data, then run: cassio members --add HOST:PORT
# cores: auto

# For `cassio members --select`.
# labels: { disk: ssd }

# Memory for the whole node. By default it follows the machine, or MemoryMax of the service.
# total-memory-bytes: 4GiB
