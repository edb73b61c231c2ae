# Test cases for the CEL rules of PartitionGroup: specs that each rule accepts, and specs that it rejects, with the message.
# `name` replaces metadata.name. `old` makes the case an update. The tests of this crate read this file, and those against
# an API server.

- rule: the name is short enough for the names derived from it
  accepts:
    - {name: a23456789-123456789-123456789-123456789x, spec: {partitions: 1}}
  rejects:
    - name: a23456789-123456789-123456789-123456789-x
      spec: {partitions: 1}
      path: ""
      message: "metadata.name has 41 characters: use at most 40, because it is part of the names of pods and Services"

- rule: the name is valid for a Service
  accepts:
    - {name: a, spec: {partitions: 1}}
    - {name: sample-2, spec: {partitions: 1}}
  rejects:
    - name: 2-samples
      spec: {partitions: 1}
      path: ""
      message: 'metadata.name "2-samples" is not valid for a Service: use lowercase letters, digits and dashes, start with a letter, and end with a letter or digit'
    - name: a.sample
      spec: {partitions: 1}
      path: ""
      message: 'metadata.name "a.sample" is not valid for a Service: use lowercase letters, digits and dashes, start with a letter, and end with a letter or digit'

- rule: the name is not the form of a partition name
  accepts:
    - {name: sample-p, spec: {partitions: 1}}
    - {name: sample-p1x, spec: {partitions: 1}}
    - {name: sample-peers, spec: {partitions: 1}}
  rejects:
    - name: sample-p12
      spec: {partitions: 1}
      path: ""
      message: 'metadata.name "sample-p12" is reserved for partitions: use a name that does not end in -p<number> or -p<number>-peers'
    - name: sample-p0-peers
      spec: {partitions: 1}
      path: ""
      message: 'metadata.name "sample-p0-peers" is reserved for partitions: use a name that does not end in -p<number> or -p<number>-peers'

- rule: Raft requires an odd number of replicas
  accepts:
    - {spec: {partitions: 1, replicas: 1}}
    - {spec: {partitions: 1, replicas: 3}}
    - {spec: {partitions: 1, replicas: 5}}
    - {spec: {partitions: 1, replicas: 7}}
    - {old: {partitions: 1, replicas: 3}, spec: {partitions: 1, replicas: 5}}
  rejects:
    - spec: {partitions: 1, replicas: 2}
      path: spec.replicas
      message: "an even number of replicas adds no fault tolerance: use 1 or 3 instead of 2"
    - spec: {partitions: 1, replicas: 6}
      path: spec.replicas
      message: "an even number of replicas adds no fault tolerance: use 5 or 7 instead of 6"
    - old: {partitions: 1, replicas: 3}
      spec: {partitions: 1, replicas: 4}
      path: spec.replicas
      message: "an even number of replicas adds no fault tolerance: use 3 or 5 instead of 4"

- rule: a group is stopped by hibernation
  accepts:
    - {old: {partitions: 1}, spec: {partitions: 1, hibernated: true}}
  rejects:
    - spec: {partitions: 1, replicas: 0}
      path: spec.replicas
      message: "a partition needs at least 1 replica: to stop all pods and keep the data, set spec.hibernated to true"
      range: "0 is too small: use 1 to 7"

- rule: the number of members is limited
  accepts:
    - {spec: {partitions: 1024, replicas: 3}}
    - {spec: {partitions: 585, replicas: 7}}
  rejects:
    - spec: {partitions: 1024, replicas: 5}
      path: spec.partitions
      message: "1024 partitions with 5 replicas are 5120 members, and a group can have at most 4096: reduce one of the two, or use several groups"

- rule: the number of partitions is immutable
  accepts:
    - {old: {partitions: 3}, spec: {partitions: 3, replicas: 5}}
  rejects:
    - old: {partitions: 3}
      spec: {partitions: 4}
      path: spec.partitions
      message: "the number of partitions cannot be changed: leave it at 3, or create another group"

- rule: only Log allows an even number of replicas
  accepts:
    - {spec: {partitions: 1, protocol: {}}}
    - {spec: {partitions: 1, replicas: 2, protocol: {type: Log}}}
    - {spec: {partitions: 1, protocol: {type: Paxos}}}
  rejects:
    - spec: {partitions: 1, replicas: 2, protocol: {type: Paxos}}
      path: spec.replicas
      message: "an even number of replicas adds no fault tolerance: use 1 or 3 instead of 2"

- rule: Log allows fewer partitions
  accepts:
    - {spec: {partitions: 128, protocol: {type: Log}}}
  rejects:
    - spec: {partitions: 129, protocol: {type: Log}}
      path: spec.partitions
      message: "protocol Log allows at most 128 partitions: use fewer, or use several groups"

- rule: the accept quorum is at most a majority
  accepts:
    - {spec: {partitions: 1, replicas: 3, protocol: {type: Paxos, acceptQuorum: 2}}}
    - {spec: {partitions: 1, replicas: 5, protocol: {type: Paxos, acceptQuorum: 2}}}
  rejects:
    - spec: {partitions: 1, replicas: 3, protocol: {type: Paxos, acceptQuorum: 3}}
      path: spec.replicas
      message: "too few replicas for acceptQuorum 3: use at least 5"

- rule: the accept quorum is immutable
  accepts:
    - old: {partitions: 1, replicas: 3, protocol: {type: Paxos, acceptQuorum: 2}}
      spec: {partitions: 1, replicas: 5, protocol: {type: Paxos, acceptQuorum: 2}}
  rejects:
    - old: {partitions: 1, replicas: 5, protocol: {type: Paxos, acceptQuorum: 2}}
      spec: {partitions: 1, replicas: 5, protocol: {type: Paxos, acceptQuorum: 3}}
      path: spec.protocol.acceptQuorum
      message: "acceptQuorum cannot be changed: leave it as it was, or create another group"
    - old: {partitions: 1, replicas: 5, protocol: {type: Paxos, acceptQuorum: 2}}
      spec: {partitions: 1, replicas: 5, protocol: {type: Paxos}}
      path: spec.protocol.acceptQuorum
      message: "acceptQuorum cannot be changed: leave it as it was, or create another group"

- rule: options require their protocol
  accepts:
    - {spec: {partitions: 1, protocol: {type: Raft, raft: {}}}}
    - {spec: {partitions: 1, protocol: {type: Log, log: {}}}}
    - {spec: {partitions: 1, protocol: {type: Paxos, paxos: {}}}}
  rejects:
    - spec: {partitions: 1, protocol: {type: Log, raft: {}}}
      path: spec.protocol.raft
      message: "options of Raft are not allowed with protocol Log: remove them, or use type Raft"
    - spec: {partitions: 1, protocol: {type: Raft, log: {}}}
      path: spec.protocol.log
      message: "options of Log are not allowed with protocol Raft: remove them, or use type Log"
    - spec: {partitions: 1, protocol: {type: Raft, paxos: {}}}
      path: spec.protocol.paxos
      message: "options of Paxos are not allowed with protocol Raft: remove them, or use type Paxos"
    - spec: {partitions: 1, protocol: {type: Raft, acceptQuorum: 2}}
      path: spec.protocol.acceptQuorum
      message: "options of Paxos are not allowed with protocol Raft: remove them, or use type Paxos"

- rule: the protocol is immutable
  accepts:
    - {old: {partitions: 1}, spec: {partitions: 1, protocol: {type: Raft, raft: {heartbeatMs: 100}}}}
  rejects:
    - old: {partitions: 1, protocol: {type: Log}}
      spec: {partitions: 1}
      path: spec.protocol.type
      message: "the protocol cannot be changed: leave it at Log, or create another group"

- rule: the election timeout is at least 5 heartbeats
  accepts:
    - {spec: {partitions: 1, protocol: {raft: {heartbeatMs: 200}}}}
    - {spec: {partitions: 1, protocol: {raft: {heartbeatMs: 10, electionTimeoutMs: 50}}}}
  rejects:
    - spec: {partitions: 1, protocol: {raft: {heartbeatMs: 201}}}
      path: spec.protocol.raft.electionTimeoutMs
      message: "1000 is too short: use at least 5 times heartbeatMs, which is 1005, so that a late heartbeat does not start an election"
    - spec: {partitions: 1, protocol: {type: Log, log: {heartbeatMs: 201}}}
      path: spec.protocol.log.electionTimeoutMs
      message: "1000 is too short: use at least 5 times heartbeatMs, which is 1005, so that a late heartbeat does not start an election"
    - spec: {partitions: 1, protocol: {type: Paxos, paxos: {heartbeatMs: 201}}}
      path: spec.protocol.paxos.electionTimeoutMs
      message: "1000 is too short: use at least 5 times heartbeatMs, which is 1005, so that a late heartbeat does not start an election"

- rule: the size of a volume is a quantity
  accepts:
    - {spec: {partitions: 1, storage: {size: 10Gi}}}
    - {spec: {partitions: 1, storage: {size: 1.5Ti}}}
    - {spec: {partitions: 1, storage: {size: 10GB}}}
    - {spec: {partitions: 1, storage: {size: 10 GiB}}}
    - {spec: {partitions: 1, storage: {size: "20000000000"}}}
    - {spec: {partitions: 1, storage: {size: 999999999999999.999Ei}}}
    - {spec: {partitions: 1, storage: {size: 999999999999999E}}}
  rejects:
    - spec: {partitions: 1, storage: {size: ten gigabytes}}
      path: spec.storage.size
      message: '"ten gigabytes" is not a valid size: use a number with a unit, for example 10Gi'
    - spec: {partitions: 1, storage: {size: 10Gb}}
      path: spec.storage.size
      message: '"10Gb" is not a valid size: use a number with a unit, for example 10Gi'
    - spec: {partitions: 1, storage: {size: "10Gi "}}
      path: spec.storage.size
      message: '"10Gi " is not a valid size: use a number with a unit, for example 10Gi'
    - spec: {partitions: 1, storage: {size: "1e400"}}
      path: spec.storage.size
      message: '"1e400" is not a valid size: use a number with a unit, for example 10Gi'
    - spec: {partitions: 1, storage: {size: -10Gi}}
      path: spec.storage.size
      message: '"-10Gi" is not a valid size: use a number with a unit, for example 10Gi'

- rule: the size of a volume has a minimum
  accepts:
    - {spec: {partitions: 1, storage: {size: 1Gi}}}
    - {spec: {partitions: 1, storage: {size: 1024Mi}}}
    # Withdraws an expansion that is not possible.
    - {old: {partitions: 1, storage: {size: 20Gi}}, spec: {partitions: 1, storage: {size: 10Gi}}}
  rejects:
    - spec: {partitions: 1, storage: {size: 1G}}
      path: spec.storage.size
      message: "1G is too small: use at least 1Gi"
    - spec: {partitions: 1, storage: {size: "0"}}
      path: spec.storage.size
      message: "0 is too small: use at least 1Gi"

- rule: the restored group is a UID and immutable
  accepts:
    - {spec: {partitions: 1, storage: {restoreFrom: 0f8fad5b-d9cb-469f-a165-70867728950e}}}
    - old: {partitions: 1, storage: {restoreFrom: 0f8fad5b-d9cb-469f-a165-70867728950e}}
      spec: {partitions: 1, storage: {size: 20Gi, restoreFrom: 0f8fad5b-d9cb-469f-a165-70867728950e}}
  rejects:
    - spec: {partitions: 1, storage: {restoreFrom: ../other}}
      path: spec.storage.restoreFrom
      message: '"../other" is not the UID of a group: use the one from the condition Ready'
    - old: {partitions: 1}
      spec: {partitions: 1, storage: {restoreFrom: 0f8fad5b-d9cb-469f-a165-70867728950e}}
      path: spec.storage.restoreFrom
      message: "restoreFrom applies only to new groups: leave it as it was, or delete the group and create it again"
    - old: {partitions: 1, storage: {restoreFrom: 0f8fad5b-d9cb-469f-a165-70867728950e}}
      spec: {partitions: 1}
      path: spec.storage.restoreFrom
      message: "restoreFrom applies only to new groups: leave it as it was, or delete the group and create it again"

- rule: a request can contain the longest key and value
  accepts:
    - {spec: {partitions: 1, limits: {}}}
    - {spec: {partitions: 1, limits: {requestBytes: 1053696}}}
    - {spec: {partitions: 1, limits: {requestBytes: 65536, valueBytes: 1024}}}
    - {spec: {partitions: 1, limits: {requestBytes: 2Mi, keyBytes: 1024, valueBytes: 2MB}}}
  rejects:
    - spec: {partitions: 1, limits: {requestBytes: 2MB, keyBytes: 1Ki, valueBytes: 2Mi}}
      path: spec.limits.requestBytes
      message: "2000000 bytes are too few for the longest key and value: increase requestBytes to at least 2099200, or reduce valueBytes"
    - spec: {partitions: 1, limits: {requestBytes: 1053695}}
      path: spec.limits.requestBytes
      message: "1053695 bytes are too few for the longest key and value: increase requestBytes to at least 1053696, or reduce valueBytes"
    - spec: {partitions: 1, limits: {valueBytes: 6291456}}
      path: spec.limits.requestBytes
      message: "1572864 bytes are too few for the longest key and value: increase requestBytes to at least 6296576, or reduce valueBytes"

- rule: pod labels do not use reserved prefixes
  accepts:
    - {spec: {partitions: 1, pod: {labels: {team: a, example.com/synod.dev: b}}}}
  rejects:
    - spec: {partitions: 1, pod: {labels: {synod.dev/group: other}}}
      path: spec.pod.labels
      message: "the operator reserves the prefix synod.dev/, and of app.kubernetes.io/ the labels name, instance, managed-by and component=operator: use another label"
    - spec: {partitions: 1, pod: {labels: {team: a, app.kubernetes.io/name: other}}}
      path: spec.pod.labels
      message: "the operator reserves the prefix synod.dev/, and of app.kubernetes.io/ the labels name, instance, managed-by and component=operator: use another label"

- rule: pod annotations do not use reserved prefixes
  accepts:
    - {spec: {partitions: 1, pod: {annotations: {app.kubernetes.io/name: a}}}}
  rejects:
    - spec: {partitions: 1, pod: {annotations: {synod.dev/x: a}}}
      path: spec.pod.annotations
      message: "the annotation prefix synod.dev/ is reserved for the operator: use another prefix"

- rule: Services and volume claims do not use reserved prefixes
  accepts:
    - {spec: {partitions: 1, service: {labels: {team: a}, annotations: {a: b}, partitionAnnotations: {c: d}}}}
    - {spec: {partitions: 1, storage: {labels: {team: a}, annotations: {a: b}}}}
  rejects:
    - spec: {partitions: 1, service: {labels: {synod.dev/group: a}}}
      path: spec.service.labels
      message: "the operator reserves the prefix synod.dev/, and of app.kubernetes.io/ the labels name, instance, managed-by and component=operator: use another label"
    - spec: {partitions: 1, service: {annotations: {synod.dev/group: a}}}
      path: spec.service.annotations
      message: "the annotation prefix synod.dev/ is reserved for the operator: use another prefix"
    - spec: {partitions: 1, service: {partitionAnnotations: {synod.dev/group: a}}}
      path: spec.service.partitionAnnotations
      message: "the annotation prefix synod.dev/ is reserved for the operator: use another prefix"
    - spec: {partitions: 1, storage: {labels: {synod.dev/group: a}}}
      path: spec.storage.labels
      message: "the operator reserves the prefix synod.dev/, and of app.kubernetes.io/ the labels name, instance, managed-by and component=operator: use another label"
    - spec: {partitions: 1, storage: {annotations: {synod.dev/group: a}}}
      path: spec.storage.annotations
      message: "the annotation prefix synod.dev/ is reserved for the operator: use another prefix"

- rule: additional names of certificates are DNS names
  accepts:
    - {spec: {partitions: 1, service: {type: LoadBalancer, dnsNames: [synod.example.com, 1st-lb.internal, synod]}}}
  rejects:
    - spec: {partitions: 1, service: {dnsNames: ["https://synod.example.com"]}}
      path: spec.service.dnsNames
      message: "each item must be a DNS name: use lowercase letters, digits, dashes and dots, for example synod.example.com"
    - spec: {partitions: 1, service: {dnsNames: [a.example.com, 192.0.2.1]}}
      path: spec.service.dnsNames
      message: "each item must be a DNS name: use lowercase letters, digits, dashes and dots, for example synod.example.com"

- rule: environment variables do not use reserved names
  accepts:
    - {spec: {partitions: 1, pod: {env: [{name: RUST_LOG, value: info}, {name: MY_SYNOD_, value: a}]}}}
  rejects:
    - spec: {partitions: 1, pod: {env: [{name: RUST_LOG, value: info}, {name: SYNOD_NODE, value: a}]}}
      path: spec.pod.env
      message: "variables that start with SYNOD_ are reserved for the operator: use another name"

- rule: origins of etcd clients have no path
  accepts:
    - {spec: {partitions: 1, etcd: {allowedOrigins: []}}}
    - {spec: {partitions: 1, etcd: {allowedOrigins: ["*", "https://shop.example:8443"]}}}
  rejects:
    - spec: {partitions: 1, etcd: {allowedOrigins: ["https://shop.example/"]}}
      path: spec.etcd.allowedOrigins
      message: "each origin must be * or a scheme and a host without a path: use for example https://shop.example:8443"

- rule: an etcd port without TLS has no certificates
  accepts:
    - {spec: {partitions: 1, etcd: {plainText: true, access: Open}}}
    - {spec: {partitions: 1, etcd: {plainText: false, tlsSecretName: a}}}
  rejects:
    - spec: {partitions: 1, etcd: {plainText: true}}
      path: spec.etcd.plainText
      message: "a port without TLS has no certificates: use it with access Open, and without tlsSecretName"
    - spec: {partitions: 1, etcd: {plainText: true, access: Certificate}}
      path: spec.etcd.plainText
      message: "a port without TLS has no certificates: use it with access Open, and without tlsSecretName"
    - spec: {partitions: 1, etcd: {plainText: true, access: Open, tlsSecretName: a}}
      path: spec.etcd.plainText
      message: "a port without TLS has no certificates: use it with access Open, and without tlsSecretName"

- rule: an import keeps its revisions
  accepts:
    - {spec: {partitions: 1, etcd: {awaitImport: true, revisionsByClock: false}}}
  rejects:
    - spec: {partitions: 1, etcd: {awaitImport: true, revisionsByClock: true}}
      path: spec.etcd.revisionsByClock
      message: "an import keeps the revisions of its source: remove revisionsByClock or awaitImport"

- rule: advertised URLs have a host and a port
  accepts:
    - {spec: {partitions: 1, etcd: {advertiseUrls: ["https://{node}.etcd:2379", "http://10.0.0.1:1", "http://[fd00::1]:65535"]}}}
  rejects:
    - spec: {partitions: 1, etcd: {advertiseUrls: ["etcd:2379"]}}
      path: spec.etcd.advertiseUrls
      message: "each URL must have http or https, a host and a port, and no path: use for example https://etcd.shop.svc:2379"
    - spec: {partitions: 1, etcd: {advertiseUrls: ["http://etcd"]}}
      path: spec.etcd.advertiseUrls
      message: "each URL must have http or https, a host and a port, and no path: use for example https://etcd.shop.svc:2379"
    - spec: {partitions: 1, etcd: {advertiseUrls: ["http://etcd:65536"]}}
      path: spec.etcd.advertiseUrls
      message: "each URL must have http or https, a host and a port, and no path: use for example https://etcd.shop.svc:2379"
    - spec: {partitions: 1, etcd: {advertiseUrls: ["http://a:1,http://b:1"]}}
      path: spec.etcd.advertiseUrls
      message: "each URL must have http or https, a host and a port, and no path: use for example https://etcd.shop.svc:2379"
    - spec: {partitions: 1, etcd: {advertiseUrls: ["http://$(SYNOD_POD):2379"]}}
      path: spec.etcd.advertiseUrls
      message: "each URL must have http or https, a host and a port, and no path: use for example https://etcd.shop.svc:2379"

- rule: certificates of etcd clients need TLS
  accepts:
    - {spec: {partitions: 1, etcd: {access: Certificate}}}
    - {spec: {partitions: 1, etcd: {access: Certificate, tlsSecretName: a}, security: {tls: {type: PlainText}}}}
    - {spec: {partitions: 1, etcd: {}, security: {tls: {type: PlainText}}}}
  rejects:
    - spec: {partitions: 1, etcd: {access: Certificate}, security: {tls: {type: PlainText}}}
      path: spec.etcd.access
      message: "client certificates need TLS, and the group has none: use Open, or set tlsSecretName"

- rule: secretName is set if and only if the type is Secret
  accepts:
    - {spec: {partitions: 1, security: {tls: {type: Operator}}}}
    - {spec: {partitions: 1, security: {tls: {type: PlainText}}}}
    - {spec: {partitions: 1, security: {tls: {type: Secret, secretName: sample}}}}
    - {spec: {partitions: 1, security: {}}}
  rejects:
    - spec: {partitions: 1, security: {tls: {type: Secret}}}
      path: spec.security.tls.secretName
      message: "secretName is required with type Secret and not allowed with other types: the type is Secret"
    - spec: {partitions: 1, security: {tls: {secretName: sample}}}
      path: spec.security.tls.secretName
      message: "secretName is required with type Secret and not allowed with other types: the type is Operator"
    - spec: {partitions: 1, security: {tls: {type: PlainText, secretName: sample}}}
      path: spec.security.tls.secretName
      message: "secretName is required with type Secret and not allowed with other types: the type is PlainText"

- rule: a revocation names one caller
  accepts:
    - {spec: {partitions: 1, security: {revoked: [{certificate: cart}, {user: alice, issuedBefore: "2026-03-01T12:00:00Z"}]}}}
  rejects:
    - spec: {partitions: 1, security: {revoked: [{certificate: cart, user: alice}]}}
      path: spec.security.revoked[0]
      message: "set either certificate or user"
    - spec: {partitions: 1, security: {revoked: [{}]}}
      path: spec.security.revoked[0]
      message: "set either certificate or user"

- rule: groups without TLS need the NetworkPolicy
  accepts:
    - {spec: {partitions: 1, security: {networkPolicy: Disabled}}}
    - {spec: {partitions: 1, security: {tls: {type: PlainText}, networkPolicy: Enabled}}}
  rejects:
    - spec: {partitions: 1, security: {tls: {type: PlainText}, networkPolicy: Disabled}}
      path: spec.security.networkPolicy
      message: "without TLS, only the NetworkPolicy prevents every pod from deleting the data of the group: use Enabled, or another TLS type"

- rule: the TLS settings are immutable
  accepts:
    - {old: {partitions: 1}, spec: {partitions: 1, security: {tls: {type: Operator}}}}
    - {old: {partitions: 1, security: {tls: {type: PlainText}}}, spec: {partitions: 1, security: {tls: {type: PlainText}}}}
  rejects:
    - old: {partitions: 1}
      spec: {partitions: 1, security: {tls: {type: PlainText}}}
      path: spec.security.tls
      message: "the TLS settings cannot be changed: leave them as they were, or create another group"
    - old: {partitions: 1, security: {tls: {type: Secret, secretName: a}}}
      spec: {partitions: 1, security: {tls: {type: Secret, secretName: b}}}
      path: spec.security.tls
      message: "the TLS settings cannot be changed: leave them as they were, or create another group"

- rule: the survivor is a member ID
  accepts:
    - {spec: {partitions: 1, recovery: []}}
    - {spec: {partitions: 1, recovery: [{partition: 0, survivor: "17", acceptDataLoss: AcknowledgedWritesMayBeLost}]}}
  rejects:
    - spec: {partitions: 1, recovery: [{partition: 0, survivor: sample-p0-1, acceptDataLoss: AcknowledgedWritesMayBeLost}]}
      path: spec.recovery[0].survivor
      message: '"sample-p0-1" is not a member ID: use the number from the condition QuorumLost, in quotes'

- rule: resources are quantities
  accepts:
    - {spec: {partitions: 1, pod: {resources: {}}}}
    - {spec: {partitions: 1, pod: {resources: {limits: {cpu: 2, memory: 1G}, requests: {cpu: "0.5", memory: "129e6"}}}}}
  rejects:
    - spec: {partitions: 1, pod: {resources: {limits: {memory: 1GB}}}}
      path: spec.pod.resources.limits
      message: "cpu, memory and ephemeral-storage must be quantities: use for example 500m, 512Mi or 1Gi"
    - spec: {partitions: 1, pod: {resources: {requests: {cpu: half}}}}
      path: spec.pod.resources.requests
      message: "cpu, memory and ephemeral-storage must be quantities: use for example 500m, 512Mi or 1Gi"

- rule: a size with a unit is within the bounds of the integer
  accepts:
    - {spec: {partitions: 1, limits: {stateBytes: 2Gi, objectBytes: 100 MB, historyBytes: 0.5GiB, keyBytes: 8KB}}}
    - {spec: {partitions: 1, limits: {stateBytes: 16Mi, objectBytes: 1Ti, keyBytes: 64B, valueBytes: "2048"}}}
    - {spec: {partitions: 1, protocol: {raft: {snapshotLogBytes: 16Gi, logTailBytes: 0Mi}}}}
  rejects:
    - spec: {partitions: 1, limits: {requestBytes: 7Mi}}
      path: spec.limits.requestBytes
      message: "the size is out of range: use 64Ki to 6Mi"
    - spec: {partitions: 1, limits: {keyBytes: 63B}}
      path: spec.limits.keyBytes
      message: "the size is out of range: use 64 to 64Ki"
    - spec: {partitions: 1, limits: {valueBytes: 1KB}}
      path: spec.limits.valueBytes
      message: "the size is out of range: use 1Ki to 6Mi"
    - spec: {partitions: 1, limits: {sessionResultBytes: 4MB}}
      path: spec.limits.sessionResultBytes
      message: "the size is out of range: use 4Mi to 256Mi"
    - spec: {partitions: 1, limits: {historyBytes: 1.001Gi}}
      path: spec.limits.historyBytes
      message: "the size is out of range: use 1Mi to 1Gi"
    - spec: {partitions: 1, limits: {stateBytes: 16MB}}
      path: spec.limits.stateBytes
      message: "the size is out of range: use 16Mi to 64Gi"
    - spec: {partitions: 1, limits: {objectBytes: 9999999999999Ti}}
      path: spec.limits.objectBytes
      message: "the size is out of range: use 1Mi to 1Ti"
    - spec: {partitions: 1, limits: {applicationBytes: 1MB}}
      path: spec.limits.applicationBytes
      message: "the size is out of range: use 1Mi to 1Ti"
    - spec: {partitions: 1, limits: {messageBytes: 1MB}}
      path: spec.limits.messageBytes
      message: "the size is out of range: use 1Mi to 1Ti"
    - spec: {partitions: 1, protocol: {type: Raft, raft: {snapshotLogBytes: 1MB}}}
      path: spec.protocol.raft.snapshotLogBytes
      message: "the size is out of range: use 1Mi to 16Gi"
    - spec: {partitions: 1, protocol: {type: Raft, raft: {logTailBytes: 2Gi}}}
      path: spec.protocol.raft.logTailBytes
      message: "the size is out of range: use 0 to 1Gi"
    - spec: {partitions: 1, protocol: {type: Log, log: {snapshotLogBytes: 1MB}}}
      path: spec.protocol.log.snapshotLogBytes
      message: "the size is out of range: use 1Mi to 16Gi"
    - spec: {partitions: 1, protocol: {type: Log, log: {logTailBytes: 2Gi}}}
      path: spec.protocol.log.logTailBytes
      message: "the size is out of range: use 0 to 1Gi"
    - spec: {partitions: 1, protocol: {type: Paxos, paxos: {snapshotLogBytes: 1MB}}}
      path: spec.protocol.paxos.snapshotLogBytes
      message: "the size is out of range: use 1Mi to 16Gi"
    - spec: {partitions: 1, protocol: {type: Paxos, paxos: {logTailBytes: 2Gi}}}
      path: spec.protocol.paxos.logTailBytes
      message: "the size is out of range: use 0 to 1Gi"

- rule: a store has a URL without credentials
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "s3://bucket/prod", credentials: {secretName: bucket}}}}}
    - {spec: {partitions: 1, backup: {destination: {url: "gs://bucket", credentials: {secretName: bucket}}}}}
    - {spec: {partitions: 1, backup: {destination: {url: "az://a/b/", credentials: {secretName: bucket}, account: shop}}}}
    - {spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///"}}}}}
    - {spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///tmp/.a b/c"}}}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "s3://user:password@bucket", credentials: {secretName: bucket}}}}
      path: spec.backup.destination.url
      message: 'invalid URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH, without credentials, a query or ".."'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://user:password@bucket", credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.url
      message: 'invalid URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH, without credentials, a query or ".."'
    - spec: {partitions: 1, backup: {destination: {url: "file://backups"}}}
      path: spec.backup.destination.url
      message: 'invalid URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH, without credentials, a query or ".."'
    - spec: {partitions: 1, backup: {destination: {url: "file:///a/../b"}}}
      path: spec.backup.destination.url
      message: 'invalid URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH, without credentials, a query or ".."'
    - spec: {partitions: 1, backup: {destination: {url: "https://host/bucket", credentials: {secretName: bucket}}}}
      path: spec.backup.destination.url
      message: 'invalid URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH, without credentials, a query or ".."'

- rule: only a bucket has an endpoint
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "s3://bucket/prod", credentials: {secretName: bucket}, endpoint: "http://minio:9000"}}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "s3://bucket/prod", credentials: {secretName: bucket}, endpoint: "https://user:password@minio"}}}
      path: spec.backup.destination.endpoint
      message: 'invalid endpoint: use https://HOST:PORT or http://HOST:PORT, without credentials or a query'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://bucket/prod", credentials: {secretName: bucket}, endpoint: "https://user:password@minio"}}}}
      path: spec.bootstrap.fromBackup.source.endpoint
      message: 'invalid endpoint: use https://HOST:PORT or http://HOST:PORT, without credentials or a query'
    - spec: {partitions: 1, backup: {destination: {url: "file:///backups", endpoint: "http://a"}}}
      path: spec.backup.destination.endpoint
      message: 'a directory has no endpoint: remove it'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups", endpoint: "http://a"}}}}
      path: spec.bootstrap.fromBackup.source.endpoint
      message: 'a directory has no endpoint: remove it'

- rule: the credentials of a bucket are explicit
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "s3://bucket/prod", credentials: {type: WorkloadIdentity}}}, bootstrap: {fromBackup: {source: {url: "s3://bucket/prod", credentials: {type: WorkloadIdentity}}}}, pod: {serviceAccountName: backups}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "s3://bucket"}}}
      path: spec.backup.destination.credentials
      message: 'credentials are required for a bucket, and not allowed for a directory: for a bucket, set secretName, or type WorkloadIdentity'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://bucket"}}}}
      path: spec.bootstrap.fromBackup.source.credentials
      message: 'credentials are required for a bucket, and not allowed for a directory: for a bucket, set secretName, or type WorkloadIdentity'
    - spec: {partitions: 1, backup: {destination: {url: "file:///backups", credentials: {secretName: bucket}}}}
      path: spec.backup.destination.credentials
      message: 'credentials are required for a bucket, and not allowed for a directory: for a bucket, set secretName, or type WorkloadIdentity'
    - spec: {partitions: 1, backup: {destination: {url: "s3://bucket/prod", credentials: {type: Secret}}}}
      path: spec.backup.destination.credentials.secretName
      message: 'secretName is required with type Secret and not allowed with other types: the type is Secret'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://bucket/prod", credentials: {type: Secret}}}}}
      path: spec.bootstrap.fromBackup.source.credentials.secretName
      message: 'secretName is required with type Secret and not allowed with other types: the type is Secret'
    - spec: {partitions: 1, backup: {destination: {url: "s3://bucket/prod", credentials: {type: WorkloadIdentity}}}}
      path: spec.backup.destination.credentials
      message: 'WorkloadIdentity needs the ServiceAccount that has the identity: set spec.pod.serviceAccountName'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://bucket/prod", credentials: {type: WorkloadIdentity}}}}}
      path: spec.bootstrap.fromBackup.source.credentials
      message: 'WorkloadIdentity needs the ServiceAccount that has the identity: set spec.pod.serviceAccountName'

- rule: only Azure has a storage account
  accepts:
    - {spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "az://a", credentials: {secretName: bucket}, account: shop}}}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "az://a", credentials: {secretName: bucket}}}}
      path: spec.backup.destination.account
      message: 'the storage account is required with az://, and not allowed with other stores'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "az://a", credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.account
      message: 'the storage account is required with az://, and not allowed with other stores'

- rule: only a directory is on a volume
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "file:///backups", volumeClaimName: backups}}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "s3://bucket/prod", credentials: {secretName: bucket}, volumeClaimName: backups}}}
      path: spec.backup.destination.volumeClaimName
      message: 'only a directory can be on a volume: remove the claim, or use a URL that starts with file:///'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://bucket/prod", credentials: {secretName: bucket}, volumeClaimName: backups}}}}
      path: spec.bootstrap.fromBackup.source.volumeClaimName
      message: 'only a directory can be on a volume: remove the claim, or use a URL that starts with file:///'

- rule: Secrets of backups have valid names
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, encryption: {secretName: "key.v2"}}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "s3://bucket/prod", credentials: {secretName: "../key"}}}}
      path: spec.backup.destination.credentials.secretName
      message: 'invalid name of a Secret: use lowercase letters, digits, dashes and dots'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://bucket/prod", credentials: {secretName: "../key"}}}}}
      path: spec.bootstrap.fromBackup.source.credentials.secretName
      message: 'invalid name of a Secret: use lowercase letters, digits, dashes and dots'
    - spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, encryption: {secretName: "../key"}}}
      path: spec.backup.encryption.secretName
      message: 'invalid name of a Secret: use lowercase letters, digits, dashes and dots'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}, encryption: {secretName: "../key"}}}}
      path: spec.bootstrap.fromBackup.encryption.secretName
      message: 'invalid name of a Secret: use lowercase letters, digits, dashes and dots'

- rule: durations of backups have a unit
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, baseInterval: "90m", retention: "30d", verifyInterval: "1s"}}}
    - {spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, verifyInterval: Never}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, baseInterval: "24"}}
      path: spec.backup.baseInterval
      message: '"24" is not a duration: use 1 to 99999 with the unit s, m, h or d, for example 24h'
    - spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, retention: "0d"}}
      path: spec.backup.retention
      message: '"0d" is not a duration: use 1 to 99999 with the unit s, m, h or d, for example 24h'
    - spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, verifyInterval: "1w"}}
      path: spec.backup.verifyInterval
      message: '"1w" is not a duration: use 1 to 99999 with the unit s, m, h or d, for example 24h, or Never'

- rule: a new group skips one earlier backup, or all of them
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, skipRestore: Always}}}
    - {spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, skipRestore: main-1, restoreIfExists: true}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, skipRestore: Always, restoreIfExists: true}}
      path: spec.backup.skipRestore
      message: 'Always contradicts restoreIfExists: remove one of them, or name the ID of one backup'
    - spec: {partitions: 1, backup: {destination: {url: "file:///backups"}, skipRestore: ""}}
      path: spec.backup.skipRestore
      message: '"" is not the ID of a backup: use one from synod backup list'

- rule: a restore has a time with an offset
  accepts:
    - {spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}, time: latest}}}}
    - {spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}, time: "2026-03-01T12:00:00Z"}}}}
    - {spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}, time: "2026-03-01T12:00:00.25+01:00"}}}}
  rejects:
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}, time: "2026-03-01T12:00:00"}}}
      path: spec.bootstrap.fromBackup.time
      message: '"2026-03-01T12:00:00" is not a time: use latest, or a time with its offset, for example 2026-03-01T12:00:00Z'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}, time: "2026-13-01T12:00:00Z"}}}
      path: spec.bootstrap.fromBackup.time
      message: '"2026-13-01T12:00:00Z" is not a time: use latest, or a time with its offset, for example 2026-03-01T12:00:00Z'

- rule: a restore names a backup in its source
  accepts:
    - {spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}, id: sample-17}}}}
  rejects:
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}, id: "../a"}}}
      path: spec.bootstrap.fromBackup.id
      message: '"../a" is not the ID of a backup: use one from synod backup list'

- rule: a region and an account are plain names
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "s3://a", region: eu-west-1, credentials: {secretName: bucket}}}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "s3://a", region: "a&b", credentials: {secretName: bucket}}}}
      path: spec.backup.destination.region
      message: 'invalid name: use letters, digits, dashes and underscores'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://a", region: "a&b", credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.region
      message: 'invalid name: use letters, digits, dashes and underscores'
    - spec: {partitions: 1, backup: {destination: {url: "az://a", account: "a&b", credentials: {secretName: bucket}}}}
      path: spec.backup.destination.account
      message: 'invalid name: use letters, digits, dashes and underscores'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "az://a", account: "a&b", credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.account
      message: 'invalid name: use letters, digits, dashes and underscores'
    - spec: {partitions: 1, backup: {destination: {url: "gs://a", region: eu, credentials: {secretName: bucket}}}}
      path: spec.backup.destination.region
      message: 'only s3:// has a region: remove it'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "gs://a", region: eu, credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.region
      message: 'only s3:// has a region: remove it'

- rule: the options of a store have valid values, and fit its kind
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "s3://a", proxy: "http://proxy:3128", addressing: VirtualHost, checksum: None, serverSideEncryption: "aws:kms", kmsKeyId: "arn:aws:kms:eu-west-1:1:key/a-1", credentials: {secretName: bucket}}}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "s3://a", proxy: "http://user@proxy", credentials: {secretName: bucket}}}}
      path: spec.backup.destination.proxy
      message: 'invalid proxy: use http://HOST:PORT, and put its credentials into the Secret'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://a", proxy: "http://user@proxy", credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.proxy
      message: 'invalid proxy: use http://HOST:PORT, and put its credentials into the Secret'
    - spec: {partitions: 1, backup: {destination: {url: "file:///a", proxy: "http://proxy"}}}
      path: spec.backup.destination.proxy
      message: 'a directory has no proxy: remove it'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///a", proxy: "http://proxy"}}}}
      path: spec.bootstrap.fromBackup.source.proxy
      message: 'a directory has no proxy: remove it'
    - spec: {partitions: 1, backup: {destination: {url: "s3://a", addressing: Host, credentials: {secretName: bucket}}}}
      path: spec.backup.destination.addressing
      message: 'invalid value: use Path or VirtualHost'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://a", addressing: Host, credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.addressing
      message: 'invalid value: use Path or VirtualHost'
    - spec: {partitions: 1, backup: {destination: {url: "s3://a", checksum: MD5, credentials: {secretName: bucket}}}}
      path: spec.backup.destination.checksum
      message: 'invalid value: use SHA256 or None'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://a", checksum: MD5, credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.checksum
      message: 'invalid value: use SHA256 or None'
    - spec: {partitions: 1, backup: {destination: {url: "s3://a", serverSideEncryption: kms, credentials: {secretName: bucket}}}}
      path: spec.backup.destination.serverSideEncryption
      message: 'invalid value: use AES256 or aws:kms or aws:kms:dsse'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://a", serverSideEncryption: kms, credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.serverSideEncryption
      message: 'invalid value: use AES256 or aws:kms or aws:kms:dsse'
    - spec: {partitions: 1, backup: {destination: {url: "gs://a", checksum: None, credentials: {secretName: bucket}}}}
      path: spec.backup.destination
      message: 'only s3:// has addressing, checksum and serverSideEncryption: remove them'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "gs://a", checksum: None, credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source
      message: 'only s3:// has addressing, checksum and serverSideEncryption: remove them'
    - spec: {partitions: 1, backup: {destination: {url: "s3://a", kmsKeyId: a, credentials: {secretName: bucket}}}}
      path: spec.backup.destination.kmsKeyId
      message: 'a key needs serverSideEncryption: aws:kms'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://a", kmsKeyId: a, credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.kmsKeyId
      message: 'a key needs serverSideEncryption: aws:kms'
    - spec: {partitions: 1, backup: {destination: {url: "s3://a", serverSideEncryption: "aws:kms", kmsKeyId: "a&b", credentials: {secretName: bucket}}}}
      path: spec.backup.destination.kmsKeyId
      message: 'invalid key: use its ID, alias or ARN'
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://a", serverSideEncryption: "aws:kms", kmsKeyId: "a&b", credentials: {secretName: bucket}}}}}
      path: spec.bootstrap.fromBackup.source.kmsKeyId
      message: 'invalid key: use its ID, alias or ARN'

- rule: uploads are between 1 second and 5 minutes apart
  accepts:
    - {spec: {partitions: 1, backup: {destination: {url: "file:///a"}, uploadInterval: 300s}}}
    - {spec: {partitions: 1, backup: {destination: {url: "file:///a"}, uploadInterval: 1m}}}
  rejects:
    - spec: {partitions: 1, backup: {destination: {url: "file:///a"}, uploadInterval: 6m}}
      path: spec.backup.uploadInterval
      message: '"6m" is not an interval for uploads: use 1s to 300s, or 1m to 5m'

- rule: a group starts from a backup or from kept volumes
  accepts:
    - {spec: {partitions: 1, storage: {size: 1Gi}, bootstrap: {fromBackup: {source: {url: "file:///a"}}}}}
  rejects:
    - spec: {partitions: 1, storage: {restoreFrom: 6f1c2b9e-0d3a-4c5b-8e7f-1a2b3c4d5e6f}, bootstrap: {fromBackup: {source: {url: "file:///a"}}}}
      path: spec.storage.restoreFrom
      message: 'a group starts from a backup or from kept volumes: remove this field or spec.bootstrap'

- rule: a restore never overwrites a group
  accepts:
    - {old: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}}}}, spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "s3://bucket/prod", credentials: {secretName: bucket}}}}}}
    - {old: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}}}}, spec: {partitions: 1}}
  rejects:
    - spec: {partitions: 1, bootstrap: {fromBackup: {source: {url: "file:///backups"}}}}
      old: {partitions: 1}
      path: spec.bootstrap
      message: 'a restore never overwrites a group: create a group with another name, or delete this one first'

- rule: there are no more sets than partitions
  accepts:
    - {spec: {partitions: 12, sets: 12, balanceLeaders: false}}
    - {old: {partitions: 12}, spec: {partitions: 12, sets: 1}}
  rejects:
    - spec: {partitions: 3, sets: 4}
      path: spec.sets
      message: "4 node sets are more than the 3 partitions: use 1 to 3, or restore a backup into more partitions"

- rule: one set can host all partitions
  accepts:
    - {spec: {partitions: 128, sets: 1}}
  rejects:
    - spec: {partitions: 129, sets: 3}
      path: spec.sets
      message: "node sets are for at most 128 partitions, but the group has 129: remove this field"

- rule: the partitions of Atomix clients of 2019 have their own pods
  accepts:
    - {spec: {partitions: 3, atomix2019: {}}}
  rejects:
    - spec: {partitions: 3, sets: 1, atomix2019: {}}
      path: spec.sets
      message: "Atomix clients of 2019 need pods for each partition: remove sets or atomix2019"

- rule: common metadata leaves out only what the operator uses
  accepts:
    - {spec: {partitions: 1, commonMetadata: {labels: {app.kubernetes.io/part-of: shop, app.kubernetes.io/component: store}}}}
  rejects:
    - spec: {partitions: 1, commonMetadata: {labels: {app.kubernetes.io/component: operator}}}
      path: spec.commonMetadata.labels
      message: "the operator reserves the prefix synod.dev/, and of app.kubernetes.io/ the labels name, instance, managed-by and component=operator: use another label"
    - spec: {partitions: 1, commonMetadata: {annotations: {synod.dev/data-of: a}}}
      path: spec.commonMetadata.annotations
      message: "the annotation prefix synod.dev/ is reserved for the operator: use another prefix"

- rule: the maximum of sets is between sets and partitions
  accepts:
    - {spec: {partitions: 4, sets: 1, maxSets: 4}}
    - {spec: {partitions: 4, sets: 2, maxSets: 2}}
  rejects:
    - spec: {partitions: 4, maxSets: 2}
      path: spec.maxSets
      message: "use maxSets together with sets, and with a number from sets to the 4 partitions"
    - spec: {partitions: 4, sets: 3, maxSets: 2}
      path: spec.maxSets
      message: "use maxSets together with sets, and with a number from sets to the 4 partitions"
    - spec: {partitions: 4, sets: 1, maxSets: 5}
      path: spec.maxSets
      message: "use maxSets together with sets, and with a number from sets to the 4 partitions"

- rule: the name of the Service is valid, and not that of a partition
  accepts:
    - {spec: {partitions: 1, service: {name: shop-store}}}
  rejects:
    - spec: {partitions: 1, service: {name: Shop}}
      path: spec.service.name
      message: '"Shop" is not valid for the Service: use lowercase letters, digits and dashes, start with a letter, and do not end in -p<number> or -p<number>-peers'
    - spec: {partitions: 1, service: {name: shop-p0}}
      path: spec.service.name
      message: '"shop-p0" is not valid for the Service: use lowercase letters, digits and dashes, start with a letter, and do not end in -p<number> or -p<number>-peers'
