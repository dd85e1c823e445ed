# A three-node cluster. deploy/kubernetes/README.md has the steps for its secrets, updates, scaling and HTTPS.

# For clients: http://vikdb:8080
apiVersion: v1
kind: Service
metadata:
  name: vikdb
  labels: &labels
    app.kubernetes.io/name: vikdb
spec:
  selector: *labels
  ports:
    - name: http
      port: 8080
      targetPort: http
---
# Gives each node a name. Nodes must find each other before they are ready, because that is what makes them ready.
apiVersion: v1
kind: Service
metadata:
  name: vikdb-nodes
  labels: &labels
    app.kubernetes.io/name: vikdb
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - name: http
      port: 8080
      targetPort: http
    - name: replication
      port: 8081
      targetPort: replication
---
# Refuses to evict a ready pod while another is down. Both `kubectl drain` and update.sh depend on this.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: vikdb
  labels: &labels
    app.kubernetes.io/name: vikdb
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: vikdb
  labels: &labels
    app.kubernetes.io/name: vikdb
spec:
  # Scale by changing this line, because applying the file undoes `kubectl scale`.
  replicas: 3
  serviceName: vikdb-nodes
  # No pod is ready until others run, at the first start or after an outage, so none may wait for another.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate can delete a ready pod while one with a lower number is down, and so lose the
  # majority. It ignores the disruption budget. update.sh replaces the pods instead.
  updateStrategy:
    type: OnDelete
    # Kubernetes rejects OnDelete for a StatefulSet that still has the defaults of a RollingUpdate.
    rollingUpdate: null
  minReadySeconds: 10
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      # The longest wait of the preStop hook, and 30 seconds to stop.
      terminationGracePeriodSeconds: 120
      # Losing one machine must not take down a majority.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: *labels
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: vikdb
          image: vikdb
          # The first three pods found the cluster; later ones wait to be added. Names are fully qualified, because a
          # pod can resolve its own full name before it is in DNS.
          command:
            - sh
            - -c
            - |
              name=$(hostname) domain=$(hostname --domain)
              members=vikdb-0.$domain:8081,vikdb-1.$domain:8081,vikdb-2.$domain:8081
              case $name in
                  vikdb-[012]) start=-cluster ;;
                  *) start=-join ;;
              esac
              if [ -n "$JOIN_POD" ]; then start=-join members=$JOIN_POD.$domain:8081,$members; fi
              if echo "$STOPPED_PODS" | grep -qw "$name"; then
                  printf '%s = %s\n' node-id "$name" join "$members" advertise-replication "$name.$domain:8081" \
                      >/dev/shm/vikdb.conf
                  echo "This node is stopped, because STOPPED_PODS names it."
                  trap exit TERM
                  sleep infinity &
                  wait
              fi
              case $VIKDB_ENDPOINTS in
                  https:*) set -- -tls-cert-file /etc/vikdb/tls.crt -tls-key-file /etc/vikdb/tls.key ;;
              esac
              exec vikdb -node-id "$name" "$@" "$start" "$members" \
                  -advertise-replication "$name.$domain:8081" -advertise-addr "$name.$domain:8080"
          env:
            # For a recovery: see deploy/kubernetes/README.md. With JOIN_POD, empty pods never found a cluster, and also ask that
            # pod to join. The STOPPED_PODS, separated by commas, run no node.
            - {name: JOIN_POD, value: ""}
            - {name: STOPPED_PODS, value: ""}
            # For commands in the pod. The node serves the same scheme, and the probes below must use it too.
            - name: VIKDB_ENDPOINTS
              value: http://localhost:8080
            - name: VIKDB_TLS_CA_FILE
              value: /etc/vikdb/ca.crt
            # `vikdb watch` keeps temporary files. An emptyDir would block `kubectl drain`.
            - name: TMPDIR
              value: /dev/shm
            - name: VIKDB_FLAG_ROOT_TOKEN_FILE
              value: /etc/vikdb/root.token
            - name: VIKDB_FLAG_CLUSTER_SECRET_FILE
              value: /etc/vikdb/cluster.secret
            # Clients outside Kubernetes cannot resolve the nodes' names, so they cannot be redirected.
            - name: VIKDB_FLAG_FORWARD_WRITES
              value: "true"
          ports:
            - name: http
              containerPort: 8080
            - name: replication
              containerPort: 8081
          # A node reads its log at startup, which can take a while.
          startupProbe:
            httpGet: &live
              path: /livez
              port: http
              scheme: HTTP
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: *live
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              # With full disks, the Service must still have endpoints for renewals and deletes.
              path: /readyz?allow_full_disk=true
              port: http
              scheme: HTTP
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    export VIKDB_TOKEN_FILE=/etc/vikdb/root.token
                    [ ! -w /proc/1/fd/2 ] || exec >/proc/1/fd/2 2>&1
                    # The disruption budget counts ready pods, but a majority also needs its links.
                    vikdb health -can-stop -timeout 90s
                    vikdb transfer -from-self
                    # Services take a few seconds to notice that a node is stopping.
                    sleep 5
          resources:
            requests:
              cpu: 500m
              memory: 1536Mi
            limits:
              memory: 1536Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/vikdb
            - name: secret
              mountPath: /etc/vikdb
              readOnly: true
      volumes:
        - name: secret
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: vikdb
              - secret:
                  name: vikdb-root
              - secret:
                  name: vikdb-tls
                  optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
