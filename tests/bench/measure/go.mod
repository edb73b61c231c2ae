// What the load generators for etcd and NATS share. Used only by `make bench`.
module synod.dev/bench/measure

go 1.27.0
