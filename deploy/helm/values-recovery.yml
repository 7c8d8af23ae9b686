# Survive the loss of a seal's key and of every pod, with a second seal and a log archive in a bucket. Add these values
# to values-raft.yml or values-postgresql.yml, and set the key in recovery.hcl and the role below.
#   kubectl create configmap vault-recovery --from-file=recovery.hcl
#   helm install vault hashicorp/vault -f values-raft.yml -f values-recovery.yml
# For a running cluster, use `helm upgrade`, replace the pods one at a time, and run `vault operator change-seal`.
#
# In vault-0, log in, start the archive, and create recovery keys that can replace both seals:
#   vault operator backup schedule daily -to=s3://vault-backup/prod aws_s3_region=eu-west-1
#   vault write sys/rotate/recovery/init secret_shares=5 secret_threshold=3 recovery_unseal=true
# Prove it. /tmp needs room for a copy of the data.
#   vault operator drill recovery -config=/tmp/storageconfig.hcl -config=/vault/userconfig/vault-recovery/recovery.hcl -from=s3://vault-backup/prod -yes
#
# After a disaster, install with empty volumes and with `-f values-takeover.yml` last, so that no server starts. In vault-0:
#   vault operator recover -config=/tmp/storageconfig.hcl -config=/vault/userconfig/vault-recovery/recovery.hcl -from=s3://vault-backup/prod -yes
# Then upgrade without values-takeover.yml, delete the pods, and continue with docs/operations/disaster-recovery.md.
server:
  extraArgs: -config=/vault/userconfig/vault-recovery/recovery.hcl
  extraEnvironmentVars:
    AWS_REGION: eu-west-1  # of the bucket, for the drill and the recovery
  extraVolumes:
    - {type: secret, name: vault-tls}
    - {type: configMap, name: vault-recovery}
  # The role needs kms:Encrypt, kms:Decrypt and kms:DescribeKey on the key, s3:ListBucket on the bucket, and
  # s3:PutObject, s3:GetObject, s3:DeleteObject and s3:AbortMultipartUpload on its objects.
  serviceAccount:
    annotations:
      eks.amazonaws.com/role-arn: arn:aws:iam::123456789012:role/vault
