# /etc/coordd/coordd.yaml: each key is a flag of `coordd serve` (see --help). Unknown keys are
# errors.
#
# Unedited, this file runs a single node that listens only on loopback. `systemctl reload coordd`
# reloads log-level, metadata, phi-threshold, certificates, users and tokens; other changes need a
# restart.
#
# The first start stores name, cluster and the members in data-dir. To form or join another cluster
# afterwards, stop the node and move the contents of data-dir aside.

data-dir: /var/lib/coordd
#name: n1                        # default: the name in data-dir, or the hostname
#cluster: prod                   # the same on all members

# To bootstrap a three-node cluster, use the same list on every node.
#peers:
#  n1: 10.0.0.1:8410
#  n2: 10.0.0.2:8410
#  n3: 10.0.0.3:8410

# Client addresses. Listening beyond loopback requires certificates and a users file (see tls.conf),
# or insecure: true.
#nats-listen: 10.0.0.1:4222
#http-listen: 127.0.0.1:8411     # HTTP API, console, health, metrics

# For shared, overloaded or distant hosts. Use the same values on all members.
#election-timeout-min: 1s
#election-timeout-max: 2s

# Alerts name their job or shard group. Set false if readers of /metrics must not see the names of
# all namespaces.
metrics-names: true

log-level: info
