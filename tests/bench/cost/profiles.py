"""Reads the results of a run: the output of the program, and the profiles of Callgrind."""

import re
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

# The product has another allocator and real clocks, so the instructions of these do not count.
ALLOCATOR = re.compile(r"(malloc|calloc|realloc|free|posix_memalign)\b")
CLOCKS = "libfaketime"

# The store is a trait object, so the compiler does not inline the calls from other crates.
STORE = re.compile(r"<?synod_storage::")
STORE_READ = re.compile(r"<?synod_storage::.*StateRead>?::(get|scan|scan_back|keys|last_archived|last_key|piece)")
STORE_WRITE = re.compile(r"<?synod_storage::.*StateStore>?::(put|delete|delete_pairs|replace)")


@dataclass
class Profile:
    """The totals of one load."""

    requests: int
    allocations: int
    allocated_bytes: int
    # By function. One of the program excludes its callees, and one of a shared library includes them.
    instructions: Counter[str] = field(default_factory=Counter)
    store_reads: int = 0
    store_writes: int = 0

    def per_request(self) -> dict[str, float]:
        totals = {
            "instructions": self.instructions.total(),
            "allocations": self.allocations,
            "bytes": self.allocated_bytes,
            "reads": self.store_reads,
            "writes": self.store_writes,
        }
        return {name: round(total / self.requests, 2) for name, total in totals.items()}

    def add_callgrind(self, file: Path) -> None:
        # `ob` and `fn` name the current object file and function. `cob`, `cfn` and `calls` apply to the next cost only.
        context: dict[str, str] = {}
        for line in file.read_text().splitlines():
            if setting := re.fullmatch(r"(\w+)=(.*)", line):
                context[setting[1]] = setting[2]
            elif cost := re.fullmatch(r"[-+*\d]+(?: (\d+))? ?", line):
                library, calls = context.pop("cob", None), context.pop("calls", None)
                if not context["ob"].endswith("/synod-cost"):
                    continue
                if calls is None:
                    self.instructions[context["fn"]] += int(cost[1] or 0)
                else:
                    self.add_calls(context["fn"], context["cfn"], library, int(calls.split()[0]), int(cost[1] or 0))

    def add_calls(self, caller: str, callee: str, library: str | None, calls: int, instructions: int) -> None:
        # Without calls, the function has begun before the profile, as the one that calls `main` has.
        if library and calls and CLOCKS not in library and not ALLOCATOR.match(callee):
            self.instructions[callee] += instructions
        elif STORE_READ.fullmatch(callee) and not STORE.match(caller):
            self.store_reads += calls
        elif STORE_WRITE.fullmatch(callee) and not STORE.match(caller):
            self.store_writes += calls


def read_profiles(directory: Path) -> dict[str, Profile]:
    profiles: dict[str, Profile] = {}
    for line in (directory / "allocations").read_text().splitlines():
        load, requests, allocations, allocated_bytes = line.split()
        profiles[load] = Profile(int(requests), int(allocations), int(allocated_bytes))
        profiles[load].add_callgrind(directory / f"{load}.callgrind")
    return profiles
