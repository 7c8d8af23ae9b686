# Take over a Vault or OpenBao cluster. These values keep the pods from starting their servers, which would initialize
# an empty cluster. Use a new namespace, because a rollback needs Vault's volumes, and first create the Secrets of
# values-raft.yml there. With values-postgresql.yml, the commands are the same.
#
# Install before the outage:
#   helm install vault hashicorp/vault -f values-raft.yml -f values-takeover.yml
#   kubectl wait --for=condition=Ready pod/vault-0
# Copy the snapshot, and print the plan. For auto-unseal, copy Vault's configuration too, and add -from-config.
#   kubectl exec -i vault-0 -- sh -c 'cat > /tmp/backup.snap' < backup.snap
#   kubectl exec -it vault-0 -- vault operator takeover -config=/tmp/storageconfig.hcl -from-snapshot=/tmp/backup.snap
# Convert, with an -omit for each omission that you accept:
#   kubectl exec -it vault-0 -- vault operator takeover -config=/tmp/storageconfig.hcl -from-snapshot=/tmp/backup.snap -yes
# Start the servers. They unseal themselves, the other pods join vault-0, and the cluster is on hold.
#   helm upgrade vault hashicorp/vault -f values-raft.yml
#   kubectl delete pod vault-0 vault-1 vault-2
#
# /tmp needs room for the snapshot and two copies of the data. docs/moving.md has the freeze and the activation.
server:
  # The chart appends this to the server's command, after it has written /tmp/storageconfig.hcl.
  extraArgs: "-help > /dev/null 2>&1; exec sleep infinity"
  terminationGracePeriodSeconds: 1
  readinessProbe:
    enabled: false
  livenessProbe:
    enabled: false
