#!/usr/bin/env bash
# Replaces the pods of vikdb.yaml that do not match its current template, one at a time. Safe to interrupt and rerun.
#
#     deploy/kubernetes/update.sh
#     deploy/kubernetes/update.sh --namespace storage        # kubectl options
#
# Pods are evicted, not deleted, so the API server enforces the disruption budget, even during a `kubectl drain`.
set -euo pipefail

readonly options=("$@") label=app.kubernetes.io/name=vikdb

kube() {
    # The bash of macOS takes an empty array for an unset one.
    kubectl ${options[@]+"${options[@]}"} "$@"
}

evict() {
    printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"}}' "$1" \
        | kube create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" -f - >/dev/null
}

# Fails unless all members run and reach each other, and can do without this one. Kubernetes cannot know that.
# shellcheck disable=SC2016  # The shell in the pod expands these.
check_links() {
    kube exec "$1" --container vikdb -- sh -c '
        export VIKDB_TOKEN_FILE=/etc/vikdb/root.token
        vikdb health -links && { [ "$1" -lt 3 ] || vikdb health -can-stop; }' sh "$replicas" </dev/null >/dev/null
}

# A damaged node may not start again, and replacing a pod may destroy the only good copy of some data.
# Fails if a pod could not be asked.
stop_at_findings() {
    local pod health findings
    for pod in "$@"; do
        health=$(kube exec "$pod" --container vikdb -- \
            sh -c 'vikdb health -token-file /etc/vikdb/root.token 2>&1 || true' </dev/null 2>&1) || return
        if findings=$(grep 'check failed:' <<<"$health"); then
            printf 'Stopping the update, because of %s:\n%s\n' "$pod" "$findings" >&2
            exit 1
        fi
    done
}

reported=
report() {
    [ "$1" = "$reported" ] || echo "$1"
    reported=$1
}

while true; do
    state=$(kube get statefulset vikdb -o jsonpath='{.metadata.namespace},{.metadata.generation},{.spec.replicas},'\
'{.status.observedGeneration},{.status.updateRevision},{.status.updatedReplicas},{.status.availableReplicas}')
    IFS=, read -r namespace generation replicas observed revision updated available <<<"$state"

    if [ "$observed" != "$generation" ]; then
        report "Waiting for Kubernetes to notice the change"
    elif [ "$updated" = "$replicas" ] && [ "$available" = "$replicas" ]; then
        echo "All $replicas pods are up to date"
        exit 0
    else
        outdated=$(kube get pods -l "$label,controller-revision-hash!=$revision" -o jsonpath='{range .items[*]}'\
'{.metadata.name},{.status.conditions[?(@.type=="Ready")].status},{.metadata.deletionTimestamp}{"\n"}{end}')
        progress="Waiting: ${updated:-0} of $replicas pods are up to date, ${available:-0} available"
        while IFS=, read -r pod ready stopping; do
            if [ -z "$pod" ] || [ -n "$stopping" ]; then continue; fi
            # A pod that is already down goes at once, since the update may be what repairs it.
            if [ "$ready" = True ] && [ "$available" != "$replicas" ]; then continue; fi
            if [ "$ready" = True ] && ! problem=$(check_links "$pod" 2>&1); then
                progress="Waiting to replace $pod: $problem"
                break
            fi
            if [ "$ready" = True ]; then
                names=$(kube get pods -l "$label" -o jsonpath='{.items[*].metadata.name}')
                read -ra pods <<<"$names"
                if ! stop_at_findings "${pods[@]}"; then
                    progress="Waiting to replace $pod: not all pods could be asked for their health"
                    break
                fi
            else
                # It may still run, and hold the last copy. One that has crashed cannot be asked.
                stop_at_findings "$pod" || true
            fi
            if refusal=$(evict "$pod" 2>&1); then
                progress="Replacing $pod"
                break
            fi
            progress="Waiting to replace $pod: $refusal"
        done <<<"$outdated"
        report "$progress"
    fi
    sleep 2
done
