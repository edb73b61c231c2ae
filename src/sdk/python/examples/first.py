"""A first program, with the blocking API. Start `synod dev` before."""

import synod

with synod.connect() as client:
    users = client.map("users")
    written = users.put("alice", "admin")
    users.put("alice", "guest", if_version=written.version)
    for entry in users.entries():
        print(entry.key, entry.value.decode())

    with client.lock("deploy").acquire(wait=30) as lock:
        lock.on_lost(lambda: print("lost the lock"))
        client.value("release").fenced(lock).set("v2")
        lock.check()

    try:
        users.insert("alice", "admin")
    except synod.AlreadyExistsError as error:
        print(error.code.value, error.retryable, error.may_have_happened)
