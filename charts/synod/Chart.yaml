apiVersion: v2
name: synod
description: Operator of Synod, a coordination service with replicated maps, sets, queues, counters, locks, elections and the etcd API
type: application
version: 0.1.3
appVersion: 0.1.3
kubeVersion: ">=1.31.0-0"
dependencies:
- name: crds
  version: 0.1.3
  condition: crds.install
