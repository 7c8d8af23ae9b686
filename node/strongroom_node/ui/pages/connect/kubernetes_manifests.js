// The manifests and commands for the cluster's side of a Kubernetes connection. This module does no I/O.

import { quoteShell, quoteYAML } from "./quoting.js";

const REVIEWER = "strongroom-reviewer";

// system:auth-delegator would also allow subject access reviews. A renewal reads the service account. A Role for
// that would be deleted together with the account's namespace, and the renewal would then succeed unchecked.
export const REVIEWER_MANIFEST = `apiVersion: v1
kind: ServiceAccount
metadata: {name: ${REVIEWER}, namespace: kube-system}
---
apiVersion: v1
kind: Secret
metadata:
  name: ${REVIEWER}
  namespace: kube-system
  annotations: {kubernetes.io/service-account.name: ${REVIEWER}}
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: ${REVIEWER}}
rules:
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [""], resources: [serviceaccounts], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: ${REVIEWER}}
roleRef:
  {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ${REVIEWER}}
subjects:
  - {kind: ServiceAccount, name: ${REVIEWER}, namespace: kube-system}
`;

export const REVIEWER_COMMANDS = `kubectl apply -f reviewer.yaml
kubectl config view --minify -o jsonpath='{.clusters[0].cluster.server}{"\\n"}'
kubectl -n kube-system get secret ${REVIEWER} -o go-template=\\
'{{index .data "ca.crt" | base64decode}}{{.data.token | base64decode}}{{"\\n"}}'`;

/**
 * Find the API's address, its CA certificates and the reviewer's token in the output of REVIEWER_COMMANDS.
 * @param {string} output
 */
export const parseClusterDetails = (output) => ({
	host: output.match(/^\s*(https:\/\/\S+)\s*$/m)?.[1],
	hasCA: output.includes("-----BEGIN CERTIFICATE-----"),
	token: output.match(/eyJ[\w-]+\.[\w-]+\.[\w-]+/)?.[0],
});

/** @typedef {{namespace: string, account: string, audience: string}} Workload */

export const formatAccountManifest = (/** @type {Workload} */ { namespace, account }) => `apiVersion: v1
kind: ServiceAccount
metadata:
  name: ${quoteYAML(account)}
  namespace: ${quoteYAML(namespace)}
`;

export const TOKEN_FILE = "/var/run/secrets/strongroom/token";

export const formatPodSpec = (
	/** @type {Workload} */ { account, audience },
) => `serviceAccountName: ${quoteYAML(account)}
containers:
  - name: app  # your container
    volumeMounts:
      - {name: strongroom-token, mountPath: /var/run/secrets/strongroom, readOnly: true}
volumes:
  - name: strongroom-token
    projected:
      sources:
        - serviceAccountToken:
            path: token
            audience: ${quoteYAML(audience)}
            expirationSeconds: 600
`;

export const formatTokenCommand = (/** @type {Workload} */ { namespace, account, audience }) =>
	`kubectl -n ${quoteShell(namespace)} create token ${quoteShell(account)} --duration=10m ${quoteShell(`--audience=${audience}`)}`;
