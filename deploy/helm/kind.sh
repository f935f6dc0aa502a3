#!/usr/bin/env bash
# Usage: deploy/helm/kind.sh RELEASED_COMMIT
#
# Runs the procedures of docs/kubernetes.md and docs/kubernetes-backup.md on a temporary kind cluster.
# Needs Linux, Docker, kind, Go, jq, openssl and the full git history. After a failure, the cluster's
# logs are in bin/kind-logs.
set -euo pipefail
shopt -s inherit_errexit

released=${1:?usage: deploy/helm/kind.sh RELEASED_COMMIT}
root=$(cd "$(dirname "$0")/../.." && pwd)
chart=$root/deploy/helm/coordd
cluster=coordd-kind-$$
image=localhost/$cluster
members=app.kubernetes.io/instance=coordd,app.kubernetes.io/component=server

fail() {
  echo "kind.sh: $*" >&2
  exit 1
}

cleanup() {
  local -i status=$?
  set +e
  if ((status != 0)) && [[ -s $KUBECONFIG ]]; then
    kubectl get pods,jobs,pvc,events -o wide
    kind export logs --name "$cluster" "$root/bin/kind-logs"
  fi
  kind delete cluster --name "$cluster"
  docker image rm "$image:released" "$image:current" "$image:latest"
  rm -rf "$work"
  exit "$status"
}

# The explicit context keeps every command away from other clusters.
kubectl() { "$work/kubectl" --context "kind-$cluster" -n coordd "$@"; }
helm() { "$work/helm" --kube-context "kind-$cluster" -n coordd "$@"; }
coordd() { "$root/bin/image/coordd" "$@"; }
in_member() { kubectl exec service/coordd -- coordd "$@"; }
in_toolbox() { kubectl exec coordd-toolbox -- coordd "$@"; }
apply_values() { helm upgrade --install coordd "$chart" -f values.yaml --timeout 10m "$@"; }

# await COMMAND... retries the command for five minutes.
await() {
  local -i deadline=$((SECONDS + 300))
  until "$@"; do
    ((SECONDS < deadline)) || fail "'$*' still fails after five minutes, want success"
    sleep 2
  done
}

# expect_rejection TEXT COMMAND... requires that the command fails with the text.
expect_rejection() {
  local want=$1 output
  shift
  if output=$("$@" 2>&1); then
    fail "'$*' succeeded, want an error with '$want'"
  fi
  [[ $output == *"$want"* ]] || fail "'$*' returned '$output', want '$want'"
}

has_voters() {
  in_member member ls -o json |
    jq -e --argjson count "$1" '.members | length == $count and all(.role == "voter")'
}

await_members() {
  kubectl rollout status statefulset/coordd --timeout=10m
  await has_voters "$1"
}

fence_of() { in_member lock get "$1" -o json | jq -er '.lock.holders[0].fence'; }

# hold_lock NAME starts a pod that holds the lock NAME, and that exits if it loses the lock.
hold_lock() {
  kubectl create -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: $1}
spec:
  restartPolicy: Never
  enableServiceLinks: false
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: holder
      image: $image:current
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      args: [lock, run, $1, --, coordd, snapshot, inspect, "-"]
      stdin: true
      env:
        - {name: COORDD_NATS_URL, value: "tls://coordd.coordd.svc.cluster.local.:4222"}
        - {name: COORDD_TLS_CA, value: /tls/ca.crt}
        - {name: COORDD_USER, value: app}
        - {name: COORDD_PASSWORD, value: "$app_password"}
      volumeMounts: [{name: tls, mountPath: /tls}, {name: tmp, mountPath: /tmp}]
  volumes:
    - {name: tls, secret: {secretName: coordd-tls, items: [{key: ca.crt, path: ca.crt}]}}
    - {name: tmp, emptyDir: {}}
END
  await fence_of "$1"
}

require_held() {
  local phase fence
  phase=$(kubectl get pod holder -o 'jsonpath={.status.phase}')
  [[ $phase == Running ]] || fail "the holder's pod is $phase, want Running"
  fence=$(fence_of holder)
  [[ $fence == "$first_fence" ]] || fail "the lock has the fencing token $fence, want $first_fence"
}

start_toolbox() {
  helm template coordd "$chart" -f values.yaml --set backup.toolbox=true --show-only templates/toolbox.yaml |
    kubectl replace --force -f -
  kubectl wait --for=condition=ready --timeout=5m pod/coordd-toolbox
}

create_namespace() {
  local file
  local -a files=()
  for file in pki/ca.crt pki/coordd-*; do
    files+=("--from-file=$file")
  done
  kubectl create namespace coordd
  kubectl label namespace coordd pod-security.kubernetes.io/enforce=restricted
  kubectl create secret generic coordd-tls "${files[@]}"
  kubectl create secret generic coordd-auth --from-file=users.yaml --from-literal=admin-password="$admin_password"
}

# The namespace controller checks again only after half of the pods' grace period, however soon the
# pods stop. The timeout allows two such checks.
delete_namespace() {
  local -i grace
  grace=$(kubectl get statefulset coordd -o 'jsonpath={.spec.template.spec.terminationGracePeriodSeconds}')
  kubectl delete namespace coordd --timeout="$((grace + 120))s"
}

build() {
  mkdir released
  git -C "$root" archive "$released" | tar -x -C released
  make -C released image IMAGE="$image" VERSION=released
  make -C "$root" image IMAGE="$image" VERSION=current
  go build -C "$root/deploy/helm/test" -o "$work/helm" helm.sh/helm/v4/cmd/helm
}

create_cluster() {
  kind create cluster --name "$cluster" --wait 5m --config - <<END
apiVersion: kind.x-k8s.io/v1alpha4
kind: Cluster
nodes: [{role: control-plane}, {role: worker}, {role: worker}, {role: worker}]
END
  kind load docker-image --name "$cluster" "$image:released" "$image:current"
  # This kubectl has the version of the server.
  docker cp -L "$cluster-control-plane:/usr/bin/kubectl" "$work/kubectl"
}

configure() {
  local -i i
  coordd pki init --cluster coordd
  for i in 0 1 2 3 4; do
    coordd pki issue --name "coordd-$i" \
      --host "coordd-$i.coordd-headless.coordd.svc.cluster.local,coordd.coordd.svc.cluster.local"
  done
  admin_password=$(openssl rand -hex 16)
  app_password=$(openssl rand -hex 16)
  cat >users.yaml <<END
users:
  - {user: operator, password: "$admin_password", admin: true, namespaces: ["*"]}
  - {user: app, password: "$app_password", namespaces: [default]}
END
  cat >values.yaml <<END
image: {repository: $image, tag: current}
tls: {existingSecret: coordd-tls}
auth: {existingSecret: coordd-auth}
config: {metrics-names: true}
backup: {enabled: true, schedule: "0 0 29 2 *"}
podAntiAffinity: preferred
END
}

install_current() {
  create_namespace
  apply_values --wait
  await_members 3
  helm test coordd --logs
  delete_namespace
}

install_released() {
  create_namespace
  helm install coordd released/deploy/helm/coordd -f values.yaml --set image.tag=released
  await_members 3
  hold_lock holder
  first_fence=$(fence_of holder)
}

upgrade() {
  helm upgrade coordd "$chart" --reuse-values --set image.tag=current --timeout 10m
  await_members 3
  require_held
  helm upgrade coordd "$chart" --reuse-values --set upgrade.finish=current
  in_member status -o json | jq -e .upgrade.finished
  helm test coordd --logs
  require_held
}

scale() {
  apply_values --set replicas=5
  await_members 5
  require_held
  apply_values
  await_members 3
  kubectl delete pvc data-coordd-3 data-coordd-4 --timeout=5m
  require_held
}

replace_volume() {
  in_member member can-stop coordd-0
  kubectl delete pvc data-coordd-0 --wait=false
  kubectl delete pod coordd-0 --force
  # The old process can outlive its pod by a moment, and the script has no terminal to confirm.
  in_member member replace coordd-0 --force --timeout 10m
  await_members 3
  require_held
}

back_up() {
  local file
  kubectl create job backup --from=cronjob/coordd-backup
  kubectl wait --for=condition=complete --timeout=5m job/backup
  in_member snapshot save - | coordd snapshot cp - streamed.snap
  start_toolbox
  file=$(in_toolbox snapshot ls /backup | grep -o 'coordd-[0-9TZ.]*snap')
  in_toolbox snapshot cp "/backup/$file" - | coordd snapshot cp - backup.snap
  require_held
}

load_into_new_namespace() {
  delete_namespace
  create_namespace
  echo 'bootstrap: {joinOnly: true}' >>values.yaml
  apply_values
  start_toolbox
  kubectl exec -i coordd-toolbox -- coordd snapshot cp - /backup/offsite.snap <backup.snap
}

restore() {
  local -i fence
  kubectl delete statefulset coordd --cascade=orphan --ignore-not-found
  kubectl delete pod -l "$members" --grace-period=30 --timeout=2m
  helm uninstall coordd --ignore-not-found
  in_toolbox snapshot inspect /backup/offsite.snap
  kubectl delete pvc -l "$members" --timeout=2m
  kubectl delete pod coordd-toolbox

  apply_values --set restore.file=mistyped.snap
  kubectl wait --for=condition=failed --timeout=5m job/coordd-restore
  expect_rejection 'has not completed' apply_values
  apply_values --set restore.file=offsite.snap
  kubectl wait --for=condition=complete --timeout=5m job/coordd-restore-2
  apply_values
  await_members 3
  expect_rejection cannot-roll-back-to-a-restore helm rollback coordd

  hold_lock restored
  fence=$(fence_of restored)
  ((fence > first_fence)) || fail "the restored cluster issued the fencing token $fence, want more than $first_fence"
}

for tool in docker kind go jq openssl; do
  command -v "$tool" >/dev/null || fail "$tool is not on PATH; install it"
done
work=$(mktemp -d)
export KUBECONFIG=$work/kubeconfig
trap cleanup EXIT
cd "$work"
for step in build create_cluster configure install_current install_released upgrade scale replace_volume \
  back_up load_into_new_namespace restore; do
  echo "=== $step"
  "$step"
done
echo "All steps passed."
