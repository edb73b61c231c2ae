"""Settings, which are checked before the client connects."""

import pickle
from typing import Any

import pytest
from expect import fails

import synod
from synod._core import settings
from synod._core.settings import ControllerSettings, Settings
from synod.testing import Group


def controller(**given: Any) -> ControllerSettings:
    return ControllerSettings.read(**{"address": None, "ca": None, "token": None, "token_file": None, **given})


def read(**given: Any) -> Settings:
    defaults = dict.fromkeys(("addresses", "controller", "ca", "namespace", "group"))
    return Settings.read(**{**defaults, "application": "default", "timeout": 10, **given})


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ({"addresses": "no address"}, "host:port"),
        ({"addresses": "node:70000"}, "host:port"),
        ({"addresses": []}, "empty"),
        ({"addresses": "https://node:1"}, "no CA"),
        ({"addresses": "http://node:1", "ca": "ca.crt"}, "plain text"),
        ({"ca": "-----BEGIN rubbish"}, "PEM"),
        ({"ca": "missing.crt"}, "missing.crt"),
        ({"namespace": "Not A Label"}, "namespace"),
        ({"group": "a/b/c"}, "group"),
        ({"application": ""}, "application"),
        ({"timeout": 0}, "timeout"),
        ({"timeout": "10s"}, "timeout"),
    ],
)
def test_invalid_setting_is_named(given: dict[str, Any], text: str) -> None:
    with fails("INVALID", text):
        read(**given)


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ({"address": "https://controller:1"}, "SYNOD_CONTROLLER_CA"),
        ({"address": "controller:1", "ca": "ca.crt"}, "plain text"),
        ({"token": "two words"}, "token"),
    ],
)
def test_invalid_setting_of_the_controller_is_named(given: dict[str, Any], text: str) -> None:
    with fails("INVALID", text):
        controller(**given)


def test_arguments_replace_variables_which_replace_defaults(monkeypatch: pytest.MonkeyPatch) -> None:
    assert (controller().address.target, controller().metadata()) == ("127.0.0.1:5679", ())
    for name, value in {"CONTROLLER": "[::1]:1", "TOKEN": "secret", "NAMESPACE": "shop", "GROUP": "main"}.items():
        monkeypatch.setenv(f"SYNOD_{name}", value)
    assert (controller().address.target, controller().metadata()) == ("[::1]:1", (("authorization", "Bearer secret"),))
    assert "secret" not in repr(controller())
    assert (read().namespace, read().group) == ("shop", "main")
    assert (read(group="a/b").namespace, read(group="a/b").group) == ("a", "b")
    with fails("UNAUTHENTICATED", "missing"):
        controller(token_file="missing").metadata()


def test_pod_without_its_service_account_does_not_use_the_local_controller() -> None:
    settings.POD_TOKEN.write_text("token")
    with fails("INVALID", "automountServiceAccountToken"):
        controller()


def test_error_survives_pickling() -> None:
    error = pickle.loads(pickle.dumps(synod.SynodError(synod.Code.TIMEOUT, "late", True)))
    assert (error.code, error.message, error.may_have_happened, error.retryable) == ("TIMEOUT", "late", True, False)
    assert type(error) is synod.TimedOutError


def test_group_that_cannot_start_names_the_cause() -> None:
    with fails("NOT_FOUND", "SYNOD"):
        Group(program="./missing")
    with fails("UNAVAILABLE", "partitions"):
        Group(partitions=0)


def test_each_code_has_a_class() -> None:
    classes = {type(synod.SynodError(code, "")) for code in synod.Code}
    assert len(classes - {synod.SynodError}) == len(synod.Code)
    assert all(getattr(synod, kind.__name__) is kind for kind in classes)


def test_variables_of_the_command_line_select_the_group(synod_group: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    assert read(addresses=["node", "[::1]"]).addresses == ("node:5678", "[::1]:5678")
    monkeypatch.setenv("SYNOD_ADDRESSES", ",".join(synod_group.addresses))
    monkeypatch.setenv("SYNOD_TIMEOUT", "1m30s")
    with synod.connect() as client, synod.connect(timeout=10) as other:
        assert (client.group, client._link.settings.timeout, other._link.settings.timeout) == ("default/test", 90, 10)
    for name, value in {"SYNOD_TIMEOUT": "10", "SYNOD_CA": "missing.crt", "SYNOD_TLS_DIR": "missing"}.items():
        with monkeypatch.context() as patch, fails("INVALID", value):
            patch.setenv(name, value)
            synod.connect()
    monkeypatch.setenv("SYNOD_ADDRESSES", "not:valid")
    monkeypatch.setenv("SYNOD_CONTROLLER", synod_group.controller)
    synod.connect().close()


def test_config_of_the_command_line_is_a_warning(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("SYNOD_CONFIG", "group.yaml")
    settings.resolve(*[None] * 10, timeout=10)
    assert "SYNOD_ADDRESSES" in caplog.text
