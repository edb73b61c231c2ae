"""Checks or records the budget, or compares two runs. The script `run` describes the commands."""

import platform
import subprocess
import sys
from pathlib import Path

from profiles import Profile, read_profiles

BUDGET = Path(__file__).with_name("budget.txt")
EXCESS_MAX = 0.03
# Runs of the same program differ by less.
NOISE = 0.01
FUNCTIONS_SHOWN = 25

# By load, and then by the name of the count.
Counts = dict[str, dict[str, float]]


def toolchain() -> str:
    rustc = subprocess.check_output(["rustc", "--version"], text=True).split()[1]
    return f"rustc {rustc}, {platform.machine()}, {' '.join(platform.libc_ver())}"


def number(count: float) -> str:
    return f"{count:.2f}" if count < 1000 else f"{count:.0f}"


def table(counts: Counts, before: Counts) -> str:
    def cell(load: str, name: str) -> str:
        count, earlier = counts[load][name], before.get(load, {}).get(name)
        return number(count) + (f" ({count / earlier - 1:+.2%})" if earlier else "")

    names = list(next(iter(counts.values())))
    rows = [["load", *names], *([load, *(cell(load, name) for name in names)] for load in counts)]
    width = 2 + max(len(text) for row in rows for text in row[1:])
    return "\n".join(f"{load:18}" + "".join(text.rjust(width) for text in cells) for load, *cells in rows)


def read_budget() -> tuple[str, Counts]:
    recorded_with, header, *rows = BUDGET.read_text().splitlines()
    names = header.split()[1:]
    budget = {load: dict(zip(names, map(float, cells), strict=True)) for load, *cells in map(str.split, rows)}
    return recorded_with, budget


def record(counts: Counts) -> None:
    recorded_with, budget = read_budget()
    print(table(counts, budget))
    kept = budget if recorded_with == toolchain() else {}
    BUDGET.write_text(f"{toolchain()}\n{table(kept | counts, {})}\n")


def check(counts: Counts) -> None:
    recorded_with, budget = read_budget()
    print(table(counts, budget), flush=True)
    problems = [f"{load}: has no budget" for load in counts if load not in budget]
    for load in counts:
        for name, recorded in budget.get(load, {}).items():
            count = counts[load][name]
            found = f"{load}: {number(count)} {name} per request"
            if count > recorded * (1 + EXCESS_MAX):
                problems.append(f"{found}, more than {EXCESS_MAX:.0%} above the budget of {number(recorded)}")
            elif count == 0 < recorded:
                problems.append(f"{found}: update the names of the functions in profiles.py")
            elif count < recorded * (1 - NOISE):
                print(f"{found}: lower the budget of {number(recorded)} with `make cost ARGUMENTS=record`", flush=True)
    if recorded_with != toolchain():
        print(f"warning: the budget is for {recorded_with}, but this is {toolchain()}", file=sys.stderr)
    if problems:
        advice = "To find the cause, see docs/contributing/benchmarks.md. `make cost ARGUMENTS=record` accepts them."
        sys.exit("\n".join([*problems, advice]))


def compare(load: str, now: Profile, before: Profile) -> None:
    print(table({load: now.per_request()}, {load: before.per_request()}))
    rows = [
        (before.instructions[function] / before.requests, now.instructions[function] / now.requests, function)
        for function in now.instructions | before.instructions
    ]
    print(f"{'before':>9}{'now':>9}{'change':>9}  instructions per request")
    for old, new, function in sorted(rows, key=lambda row: -abs(row[1] - row[0]))[:FUNCTIONS_SHOWN]:
        print(f"{old:9.0f}{new:9.0f}{new - old:+9.0f}  {function}")
    print()


def main(command: str, directory: str, earlier: str = "", *loads: str) -> None:
    profiles = read_profiles(Path(directory))
    if command != "compare":
        {"check": check, "record": record}[command]({load: it.per_request() for load, it in profiles.items()})
        return
    before = read_profiles(Path(earlier))
    for load in loads or profiles:
        if load not in profiles or load not in before:
            sys.exit(f'cannot compare the load "{load}": both runs must have it')
        compare(load, profiles[load], before[load])


if __name__ == "__main__":
    main(*sys.argv[1:])
