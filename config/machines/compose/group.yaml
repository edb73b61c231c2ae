# The addresses are the names of the services in compose.yaml.
group: main
nodes:
  a: a
  b: b
  c: c
etcd: {}
