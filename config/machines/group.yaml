# A group on plain machines. All nodes and commands use the same file: docs/machines.md describes it.
group: main
nodes:
  a: 10.0.0.1
  b: 10.0.0.2
  c: 10.0.0.3
etcd: {}
# zones: {east: [a], west: [b], north: [c]}
