apiVersion: v2
name: synod
description: Operator of Synod, a coordination service with replicated maps, sets, queues, counters, locks, elections and the etcd API
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.31.0-0"
dependencies:
- name: crds
  version: 0.2.0
  condition: crds.install
