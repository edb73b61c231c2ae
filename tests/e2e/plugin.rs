//! `kubectl synod` on the host of a user who administers one namespace.

use std::process::Command;

use synod_tests::running::binary;

use crate::SINGLE;
use crate::datastore::without_kills;
use crate::kubectl::{Namespace, kubectl};

#[test]
fn plugin_uses_local_files_and_the_permissions_of_its_user() {
    let (group, dir) = (Namespace::new("plugin"), tempfile::tempdir().unwrap());
    group.apply(SINGLE);
    group.wait_ready("single");
    let bindings = [
        (group.name.as_str(), "rolebinding", "--clusterrole=admin"),
        ("synod-system", "rolebinding", "--role=synod-connect"),
        ("default", "clusterrolebinding", "--clusterrole=synod-login"),
    ];
    for (namespace, kind, role) in bindings {
        kubectl(&["--namespace", namespace, "delete", kind, "e2e-plugin", "--ignore-not-found"]);
        kubectl(&["--namespace", namespace, "create", kind, "e2e-plugin", role, "--user=alice"]);
    }
    let config = kubectl(&["config", "view", "--minify", "--flatten", "--output=json"]);
    let mut config: serde_json::Value = serde_json::from_str(&config).unwrap();
    config["users"][0]["user"]["as"] = "alice".into();
    std::fs::write(dir.path().join("alice"), config.to_string()).unwrap();
    std::os::unix::fs::symlink(binary(), dir.path().join("kubectl-synod")).unwrap();
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap());
    let run = |command: &str, namespace: &str| {
        let _paused = without_kills();
        let mut plugin = Command::new("kubectl");
        plugin.arg("synod").args(command.split(' ')).args(["-n", namespace, "--kubeconfig=alice"]);
        let output = plugin.env("PATH", &path).current_dir(dir.path()).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };

    std::fs::write(dir.path().join("in.txt"), "hi\n").unwrap();
    for command in ["status", "member status", "objects put files f in.txt", "objects get files f out.txt"] {
        let (code, error) = run(command, &group.name);
        assert_eq!(code, Some(0), "{command}: {error}");
    }
    assert_eq!(std::fs::read_to_string(dir.path().join("out.txt")).unwrap(), "hi\n");
    let (code, error) = run("status", "default");
    assert!(code == Some(7) && error.contains("\"alice\" cannot"), "{code:?}: {error}");
    for (namespace, kind, _) in bindings {
        kubectl(&["--namespace", namespace, "delete", kind, "e2e-plugin"]);
    }
}
