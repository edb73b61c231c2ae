"""The SDK has every method of the protocol, except those in src/sdk/omitted.txt, and programs can inspect them."""

import functools
import inspect
import re
from pathlib import Path
from types import ModuleType

import pytest

import synod
from synod import aio

SDK = Path(__file__).parent.parent


def test_every_method_is_called_or_has_a_reason() -> None:
    types = [kind for kind in vars(aio).values() if isinstance(kind, type) and hasattr(kind, "_KIND")]
    assert len(types) == 20
    declared = set()
    for name in ("group", *(kind._KIND for kind in types)):
        text = (SDK / f"../../proto/proto/synod/{name}/v1/{name}.proto").read_text()
        service = re.search(r"(?m)^service (\w+)", text)[1]
        declared |= {f"{service}/{method}" for method in re.findall(r"(?m)^ *rpc (\w+)", text)}

    sources = "".join(path.read_text() for part in ("aio", "_core") for path in (SDK / "src/synod" / part).glob("*.py"))
    called = {f"{service}/{method}" for service, method in re.findall(r"\brpc\.(\w+)\.(\w+)", sources)}
    source = functools.cache(inspect.getsource)
    for kind in (kind for kind in types if hasattr(kind, "_SERVICE")):
        inherited = "".join(source(base) for base in kind.__mro__ if base.__module__.startswith("synod."))
        called |= {f"{kind._SERVICE.__name__}/{method}" for method in re.findall(r"_SERVICE\.(\w+)", inherited)}

    omitted = set(re.findall(r"(?m)^([\w*]+/\w+) +\S", (SDK / "../omitted.txt").read_text()))
    for_all_types = {name for name in declared if re.sub(r"^(?!Group/)\w+", "*", name) in omitted}
    assert sorted(declared - called - omitted - for_all_types) == []


@pytest.mark.parametrize("package", [synod, aio])
def test_frameworks_can_inspect_every_signature(package: ModuleType) -> None:
    """Mocks and dependency injection evaluate the annotations, also those that only a type checker imports."""
    public = [getattr(package, name) for name in package.__all__]
    methods = [method for kind in public if isinstance(kind, type) for method in vars(kind).values()]
    functions = list(filter(inspect.isfunction, public + methods))
    assert package.connect in functions
    for function in functions:
        inspect.signature(function)
    for kind in filter(inspect.isclass, public):
        inspect.get_annotations(kind)
