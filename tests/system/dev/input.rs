//! `synod dev` takes manifests as kubectl does, and says what it does not apply.

use synod_tests::running::Dev;

use super::manifests::{group, write};

#[tokio::test]
async fn directory_is_applied_and_everything_ignored_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (data, files) = (dir.path().join(".synod"), dir.path().to_str().unwrap());
    let sample = group("sample", 1, 1);
    write(dir.path(), "group.yaml", &format!("{sample}  etcd:\n  limits: {{stateBytes: 2Gi}}\n"));
    let others = "# Others.\rkind: List\ritems:\r- {apiVersion: v1, kind: Service}\r- {apiVersion: synod.dev/v1alpha1, \
                  kind: Primitive, metadata: {name: users}, spec: {group: sample, kind: map}}\r";
    write(dir.path(), "others.yml", others);
    let dev = Dev::ready(&data, &[files]).await;
    let primitives = dev.controller().primitives("default", "sample", "").await.unwrap();
    assert_eq!(Vec::from_iter(primitives.iter().map(|it| it.name.as_str())), ["users"]);
    let output = dev.stop().await;
    for expected in ["line 8: spec.etcd: has no value", "line 1: the line ends in CR", "kind \"Service\""] {
        assert!(output.err.contains(expected), "{expected}: {}", output.err);
    }
    assert!(!output.err.contains("featureLevel"), "{}", output.err);

    write(dir.path(), "group.yaml", &format!("{sample}  featureLevel: 1\n"));
    let dev = Dev::ready(&data, &[files]).await;
    dev.wait_for_stderr("warning: group default/sample has spec.featureLevel 1, but is already at level")
        .await;
    dev.wait_for_stderr("spec.featureLevel: level 1 cannot be held").await;
}
