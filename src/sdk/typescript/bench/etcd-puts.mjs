// Prints the puts per second of 64 concurrent writers on etcd, as `conformance.ts bench` does on Synod.

import { Etcd3 } from "etcd3";

const [address, seconds] = process.argv.slice(2);
const client = new Etcd3({ hosts: address });
const value = Buffer.alloc(256, 120);
const start = Date.now();
let puts = 0;
const writer = async () => {
  for (; Date.now() - start < Number(seconds) * 1000; puts++)
    await client.put(`key-${Math.floor(Math.random() * 100_000)}`).value(value);
};
await Promise.all(Array.from({ length: 64 }, writer));
console.log(String(Math.round((puts * 1000) / (Date.now() - start))));
client.close();
