#!/bin/sh
# Saves and verifies a snapshot, copies it elsewhere, deletes old ones, and records the time.
#
# Reads: VAULT_ADDR and related variables; CREDENTIALS_DIRECTORY with role-id and secret-id of an AppRole;
#   VAULT_CACERT    the server's CA                 (/etc/strongroom/ca.pem if it verifies the server, or the system's)
#   BACKUP_FOLDER   snapshot directory              (/var/lib/strongroom-backup)
#   BACKUP_DAYS     retention in days               (30)
#   BACKUP_COPY     a command that copies the file named by its last argument to another place: "cp -t /mnt/backups"
#   BACKUP_VERIFY   if not empty, the server decrypts the snapshot; needs update on sys/storage/raft/snapshot-verify
#   BACKUP_METRICS  a file for node_exporter, used by the alert StrongroomBackupMissing
set -eu
umask 077

folder=${BACKUP_FOLDER:-/var/lib/strongroom-backup}
name=strongroom-$(date -u +%Y%m%dT%H%M%S.%NZ).snap

ca=/etc/strongroom/ca.pem
if [ -z "${VAULT_CACERT:-}${VAULT_CAPATH:-}" ] && [ -r $ca ]; then
    # A load balancer that ends TLS may have another CA than the nodes. Exit code 2 means sealed.
    if VAULT_CACERT=$ca strongroom status >/dev/null 2>&1 || [ $? -eq 2 ]; then export VAULT_CACERT=$ca; fi
fi

# A retry overwrites the same day's incomplete backup. Otherwise a failing copy or verification would fill the disks.
incomplete=$folder/.incomplete
name=$(grep -sx "${name%T*}T[0-9.]*Z.snap" "$incomplete" || echo "$name")

# Use a pipe, because every user of this machine can read command arguments.
VAULT_TOKEN=$(printf '{"role_id": "%s", "secret_id": "%s"}' \
    "$(cat "$CREDENTIALS_DIRECTORY/role-id")" "$(cat "$CREDENTIALS_DIRECTORY/secret-id")" |
    strongroom write -field=token auth/approle/login -)
export VAULT_TOKEN
trap 'strongroom token revoke -self >/dev/null 2>&1 || true' EXIT

strongroom operator raft snapshot save "$folder/$name"
echo "$name" >"$incomplete"
strongroom operator raft snapshot inspect "$folder/$name"
if [ -n "${BACKUP_COPY:-}" ]; then
    # Words of the command are split on purpose.
    $BACKUP_COPY "$folder/$name"
fi
if [ -n "${BACKUP_VERIFY:-}" ]; then
    # A failure leaves the new copy and the old snapshots in place, and records no success.
    strongroom operator raft snapshot verify "$folder/$name"
fi
find "$folder" -name 'strongroom-*.snap' -type f -mtime "+${BACKUP_DAYS:-30}" -delete

if [ -n "${BACKUP_METRICS:-}" ]; then
    cat >"$BACKUP_METRICS.new" <<END
# HELP strongroom_backup_success_time Unix time of the last snapshot that was saved, verified and copied.
# TYPE strongroom_backup_success_time gauge
strongroom_backup_success_time $(date +%s)
END
    chmod 0644 "$BACKUP_METRICS.new"
    mv "$BACKUP_METRICS.new" "$BACKUP_METRICS"
fi
rm "$incomplete"
