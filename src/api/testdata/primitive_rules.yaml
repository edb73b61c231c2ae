# Test cases for the CEL rules of Primitive, in the format of partition_group_rules.yaml.

- rule: the group has a valid name
  accepts:
    - {spec: {group: sample, kind: Map}}
  rejects:
    - spec: {group: Sample, kind: Map}
      path: spec.group
      message: '"Sample" is not a valid name of a PartitionGroup: use lowercase letters, digits and dashes, start with a letter, and end with a letter or digit'

- rule: the group is immutable
  accepts:
    - {old: {group: sample, kind: Map}, spec: {group: sample, kind: Map, deletionPolicy: Delete}}
  rejects:
    - old: {group: sample, kind: Map}
      spec: {group: other, kind: Map}
      path: spec.group
      message: "the group cannot be changed: leave it at sample, or create another Primitive"

- rule: the kind is immutable
  accepts:
    - {old: {group: sample, kind: Counter}, spec: {group: sample, kind: Counter}}
  rejects:
    - old: {group: sample, kind: Map}
      spec: {group: sample, kind: Set}
      path: spec.kind
      message: "the kind cannot be changed: leave it at Map, or create another Primitive"

- rule: the application is immutable
  accepts:
    - {old: {group: sample, kind: Lock}, spec: {group: sample, kind: Lock, application: default}}
  rejects:
    - old: {group: sample, kind: Lock}
      spec: {group: sample, kind: Lock, application: shop}
      path: spec.application
      message: "the application cannot be changed: leave it at default, or create another Primitive"

- rule: an application has at most 255 bytes, and no control characters
  accepts:
    - {spec: {group: sample, kind: Map, application: "shop / été 1"}}
  rejects:
    - spec: {group: sample, kind: Map, application: "€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€"}
      path: spec.application
      message: "too long: use at most 255 bytes instead of 258"
    - spec: {group: sample, kind: Map, application: "a\tb"}
      path: spec.application
      message: "control characters are not allowed: remove them"

- rule: a name has at most 255 bytes, and no control characters
  accepts:
    - {spec: {group: sample, kind: Map, name: "Users/été 1"}}
    - {spec: {group: sample, kind: Map, name: "€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€"}}
  rejects:
    - spec: {group: sample, kind: Map, name: "€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€€"}
      path: spec.name
      message: "too long: use at most 255 bytes instead of 258"
    - spec: {group: sample, kind: Map, name: "a\u0085b"}
      path: spec.name
      message: "control characters are not allowed: remove them"

- rule: the name is immutable
  accepts:
    - {old: {group: sample, kind: Map}, spec: {group: sample, kind: Map, name: sample}}
    - {old: {group: sample, kind: Map, name: a}, spec: {group: sample, kind: Map, name: a}}
  rejects:
    - old: {group: sample, kind: Map, name: a}
      spec: {group: sample, kind: Map, name: b}
      path: spec.name
      message: "the name cannot be changed: leave it as it was, or create another Primitive"
    - old: {group: sample, kind: Map}
      spec: {group: sample, kind: Map, name: b}
      path: spec.name
      message: "the name cannot be changed: leave it as it was, or create another Primitive"

- rule: the options belong to the kind
  accepts:
    - {spec: {group: sample, kind: Keyspace, keyspace: {history: 5}}}
    - {spec: {group: sample, kind: Stream, stream: {maxMessages: 1000, subjects: ["orders.>"]}}}
    - {spec: {group: sample, kind: Bloom, bloom: {capacity: 5}}}
    - {spec: {group: sample, kind: CountMin, countMin: {width: 5}}}
    - {spec: {group: sample, kind: TopK, topK: {k: 5}}}
    - {spec: {group: sample, kind: TDigest, tDigest: {compression: 50}}}
    - {spec: {group: sample, kind: Map, map: {eviction: {maxEntries: 100, policy: Oldest}}}}
    - {spec: {group: sample, kind: Hash, hash: {}}}
    - {spec: {group: sample, kind: MultiMap, multiMap: {maxLen: 5}}}
    - {spec: {group: sample, kind: List, list: {maxLen: 5}}}
    - {spec: {group: sample, kind: Queue, queue: {maxLen: 5}}}
    - {spec: {group: sample, kind: Semaphore, semaphore: {limit: 5}}}
    - {spec: {group: sample, kind: Objects, objects: {maxLen: 5}}}
    - {spec: {group: sample, kind: HyperLogLog, hyperloglog: {precision: 12}}}
    - {spec: {group: sample, kind: IndexedMap, indexedMap: {maxLen: 5}}}
    - {spec: {group: sample, kind: Set, set: {defaultTtlMs: 5}}}
    - {spec: {group: sample, kind: Counter, counter: {defaultTtlMs: 5}}}
  rejects:
    - spec: {group: sample, kind: Map, multiMap: {}}
      path: spec.multiMap
      message: "a Map has no multiMap options: remove them"
    - spec: {group: sample, kind: Map, counter: {}}
      path: spec.counter
      message: "a Map has no counter options: remove them"
    - spec: {group: sample, kind: Map, set: {}}
      path: spec.set
      message: "a Map has no set options: remove them"
    - spec: {group: sample, kind: Map, indexedMap: {}}
      path: spec.indexedMap
      message: "a Map has no indexedMap options: remove them"
    - spec: {group: sample, kind: Map, hyperloglog: {}}
      path: spec.hyperloglog
      message: "a Map has no hyperloglog options: remove them"
    - spec: {group: sample, kind: Map, list: {}}
      path: spec.list
      message: "a Map has no list options: remove them"
    - spec: {group: sample, kind: Map, queue: {}}
      path: spec.queue
      message: "a Map has no queue options: remove them"
    - spec: {group: sample, kind: Map, semaphore: {}}
      path: spec.semaphore
      message: "a Map has no semaphore options: remove them"
    - spec: {group: sample, kind: Map, objects: {}}
      path: spec.objects
      message: "a Map has no objects options: remove them"
    - spec: {group: sample, kind: Map, keyspace: {history: 5}}
      path: spec.keyspace
      message: "a Map has no keyspace options: remove them"
    - spec: {group: sample, kind: Map, stream: {maxMessages: 1000}}
      path: spec.stream
      message: "a Map has no stream options: remove them"
    - spec: {group: sample, kind: HyperLogLog, bloom: {capacity: 5}}
      path: spec.bloom
      message: "a HyperLogLog has no bloom options: remove them"
    - spec: {group: sample, kind: Bloom, countMin: {width: 5}}
      path: spec.countMin
      message: "a Bloom has no countMin options: remove them"
    - spec: {group: sample, kind: Bloom, topK: {k: 5}}
      path: spec.topK
      message: "a Bloom has no topK options: remove them"
    - spec: {group: sample, kind: Bloom, tDigest: {compression: 50}}
      path: spec.tDigest
      message: "a Bloom has no tDigest options: remove them"
    - spec: {group: sample, kind: Hash, map: {eviction: {maxEntries: 100}}}
      path: spec.map
      message: "a Hash has no map options: remove them"
    - spec: {group: sample, kind: Map, hash: {}}
      path: spec.hash
      message: "a Map has no hash options: remove them"

- rule: a size with a unit is within the bounds of the integer
  accepts:
    - {spec: {group: sample, kind: Map, map: {eviction: {maxBytes: 100Mi}}}}
    - {spec: {group: sample, kind: Stream, stream: {maxBytes: 1TB, maxMessageBytes: 64Ki}}}
  rejects:
    - spec: {group: sample, kind: Map, map: {eviction: {maxBytes: 0Mi}}}
      path: spec.map.eviction.maxBytes
      message: "the size is out of range: use 1 to 1T"
    - spec: {group: sample, kind: Hash, hash: {eviction: {maxBytes: 0Mi}}}
      path: spec.hash.eviction.maxBytes
      message: "the size is out of range: use 1 to 1T"
    - spec: {group: sample, kind: Stream, stream: {maxBytes: 1Ti}}
      path: spec.stream.maxBytes
      message: "the size is out of range: use 0 to 1T"
    - spec: {group: sample, kind: Stream, stream: {maxMessageBytes: 1Ti}}
      path: spec.stream.maxMessageBytes
      message: "the size is out of range: use 0 to 1T"
