//! `synod backup undo`.

use serde_json::{Value, json};
use synod_harness::DEADLINE;
use synod_primitives::can_undo;
use synod_types::PrimitiveKind;
use tokio::time::timeout;

use super::kinds::example;
use super::synod::{Output, Synod};

/// Runs a script that stops at its first failure.
async fn run(synod: &Synod, script: &str) -> Output {
    let output =
        timeout(DEADLINE, synod.shell(&format!("set -e\n{script}")).output()).await.expect(script).unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Output { code: output.status.code().unwrap(), out: text(output.stdout), err: text(output.stderr) }
}

async fn ok(synod: &Synod, script: &str) -> String {
    let output = run(synod, script).await;
    assert_eq!(output.code, 0, "{script}: {output:?}");
    output.out
}

async fn fails(synod: &Synod, script: &str, code: i32, cause: &str) {
    let output = run(synod, script).await;
    assert!(output.code == code && output.err.contains(cause), "{script}: {output:?}");
}

/// Runs an undo of one primitive, and returns its action and its counts.
async fn undo(synod: &Synod, arguments: &str) -> Value {
    let report: Value =
        serde_json::from_str(&ok(synod, &format!("synod backup undo {arguments} -o json")).await).unwrap();
    Value::from_iter(
        ["action", "restored", "kept", "removed"].map(|field| report["primitives"][0][field].clone()),
    )
}

#[tokio::test]
async fn every_type_with_data_returns_alone_under_a_new_name_and_with_its_application() {
    let synod = Synod::start(2, 1).await;
    let kinds = Vec::from_iter(PrimitiveKind::ALL.into_iter().filter(|kind| can_undo(*kind)));
    let command = |kind: PrimitiveKind, verb: &str, name: &str| {
        format!("synod {kind} {}", verb.replace("NAME", &format!("{name}-{kind}")))
    };
    for &kind in &kinds {
        ok(&synod, &format!("printf blue | {}", command(kind, example(kind).0, "my"))).await;
    }
    ok(&synod, "synod map put other key 1 -a other; synod backup create --file all.synod").await;
    for kind in &kinds {
        ok(&synod, &format!("synod primitive delete {kind} my-{kind}")).await;
        ok(&synod, &format!("synod backup undo {kind} my-{kind} --as new-{kind} --from all.synod")).await;
    }
    let table = ok(&synod, "synod backup undo --all --from all.synod").await;
    assert_eq!(table.matches(" create ").count(), kinds.len(), "{table}");
    for kind in kinds {
        let (_, read, expected) = example(kind);
        for name in ["my", "new"] {
            let printed = ok(&synod, &command(kind, read, name)).await;
            assert!(printed.split_whitespace().any(|word| word == expected), "{name}-{kind}: {printed}");
        }
    }
    assert_eq!(ok(&synod, "synod -a other backup undo --all --to-application third --from all.synod >&2; synod map get other key -a third").await, "1\n");
}

#[tokio::test]
async fn map_returns_from_a_time_of_a_store_with_ttls_and_options_and_is_overwritten_only_on_request() {
    let store = tempfile::tempdir().unwrap();
    let from = format!("--from {}", store.path().display());
    let backup = format!("backup: {{destination: {{url: 'file://{}'}}}}", store.path().display());
    let synod = Synod::with_spec(&format!("partitions: 2, replicas: 1, {backup}")).await;
    let fill = "synod map configure m --max-entries 1000; synod map put m alice old --ttl 1h; synod map put m bob old";
    ok(&synod, &format!("{fill}; synod backup create")).await;
    let time = jiff::Timestamp::now();
    let cleared = format!("synod map clear m; synod backup create; synod backup undo map m {from} 2>&1");
    let cleared = ok(&synod, &cleared).await;
    assert!(cleared.contains("was empty at that time"), "{cleared}");
    ok(&synod, "synod primitive delete map m; synod backup create").await;
    fails(&synod, &format!("synod backup undo map m {from}"), 3, "use an earlier --time").await;
    ok(&synod, "synod map put m bob new; synod map put m carol new").await;

    // The group knows its store and its ID.
    let map = format!("map m --time {time}");
    let read = "for key in alice bob carol; do synod map get m $key || echo -; done";
    assert_eq!(
        undo(&synod, &format!("{map} --replace --dry-run")).await,
        json!(["replace", null, null, null])
    );
    assert_eq!(ok(&synod, read).await, "-\nnew\nnew\n");
    assert_eq!(undo(&synod, &map).await, json!(["add", 1, 1, 0]));
    assert_eq!(undo(&synod, &map).await, json!(["add", 0, 2, 0]));
    assert_eq!(ok(&synod, read).await, "old\nnew\nnew\n");
    ok(&synod, "synod primitive ttl map m alice; synod primitive get map m | grep -q 1000").await;

    let version = async || synod.json(&["map", "get", "m", "bob"]).await["version"].as_u64().unwrap();
    let before = version().await;
    assert_eq!(undo(&synod, &format!("{map} --replace")).await, json!(["replace", 2, 0, 1]));
    assert_eq!(ok(&synod, read).await, "old\nold\n-\n");
    assert!(version().await > before);
}

#[tokio::test]
async fn bad_input_fails_before_any_change() {
    let synod = Synod::start(1, 1).await;
    let keys = "mkdir key other; printf %032d 1 >key/key; printf %032d 2 >other/key";
    let data = "synod counter set c 1; synod set add s a; for key in $(seq 9); do head -c 1000000 /dev/zero | synod map put large $key -; done";
    ok(&synod, &format!("{keys}; {data}; synod backup create --file b.synod --keys key")).await;
    ok(&synod, "synod counter set c 2; synod primitive delete set s").await;
    for (name, spec) in [("small", "limits: {stateBytes: 16Mi}"), ("old", "featureLevel: 5")] {
        let group = format!(
            "{{apiVersion: synod.dev/v1alpha1, kind: PartitionGroup, metadata: {{name: {name}}}, spec: {{partitions: 1, replicas: 1, {spec}}}}}"
        );
        ok(&synod, &format!("echo '{group}' | synod group create -")).await;
        synod.wait_until(&format!("group get {name}"), |group| group["ready"] == true).await;
    }
    ok(&synod, "synod backup undo map large --as first --from b.synod --keys key -g small").await;
    let list = "for group in sample small; do synod primitive list -g $group; done";
    let before = ok(&synod, list).await;
    for (arguments, code, cause) in [
        ("--keys key", 2, "required"),
        ("set --keys key", 2, "<NAME>"),
        ("--all --as x --keys key", 2, "cannot be used"),
        ("lock l --keys key", 2, "stores no data"),
        ("set s --as '' --keys key", 2, "--as is empty"),
        ("set t --keys key", 3, "has no set \"t\" in application \"default\""),
        ("--all -a nothing --keys key", 3, "has no primitive with data"),
        ("set s --keys other", 7, "key"),
        ("set s --as c --keys key", 7, "used by an existing counter"),
        ("counter c --keys key", 4, "use --replace"),
        ("set s --keys key -g old", 1, "requires feature level 6"),
        ("--all --keys key -g small", 5, "spec.limits.stateBytes"),
        ("--all --keys key -g small --dry-run", 5, "spec.limits.stateBytes"),
    ] {
        let group = if arguments.contains("-g ") { "" } else { "-g sample" };
        fails(&synod, &format!("synod backup undo {arguments} {group} --from b.synod"), code, cause).await;
    }
    fails(&synod, "synod backup undo set s -g sample", 3, "name the backup with --from").await;
    fails(&synod, "synod backup -a other list -g sample", 2, "only with `backup undo`").await;
    assert_eq!(ok(&synod, list).await, before);
}

#[tokio::test]
async fn keys_return_into_a_multiple_of_the_partitions() {
    let small = Synod::start(2, 1).await;
    let large = Synod::start(4, 1).await;
    let write =
        "for key in a b c d e f g h; do synod map put m $key $key; synod hash set h $key field=$key; done";
    let read = "for key in a b c d e f g h; do synod map get m $key; synod hash get h $key field; done; synod map len m";
    ok(&small, &format!("{write}; synod backup create --file b.synod")).await;
    ok(
        &large,
        &format!(
            "synod backup undo --all --from {}/b.synod; synod backup create --file b.synod",
            small.dir.path().display()
        ),
    )
    .await;
    assert_eq!(ok(&large, read).await, ok(&small, read).await);
    fails(
        &small,
        &format!("synod backup undo map m --from {}/b.synod", large.dir.path().display()),
        2,
        "or a multiple",
    )
    .await;
}

#[tokio::test]
async fn cache_keeps_its_entries_and_the_report_names_what_is_left_out() {
    let synod = Synod::start(1, 1).await;
    let earlier = "synod map configure m --max-entries 3; synod map put m a old; synod map put m b old";
    ok(&synod, &format!("{earlier}; synod backup create --file b.synod")).await;
    ok(&synod, "synod map clear m; synod map put m c new; synod map put m d new").await;
    let output = run(&synod, "synod backup undo map m --from b.synod").await;
    assert!(output.code == 4 && output.out.trim_end().ends_with("1 without room"), "{output:?}");
    assert_eq!(ok(&synod, "for key in a c d; do synod map get m $key; done").await, "old\nnew\nnew\n");

    ok(&synod, "synod primitive delete map m; for key in c d e f; do synod map put m $key new; done").await;
    for flag in ["--dry-run", ""] {
        let report = ok(&synod, &format!("synod backup undo map m --from b.synod -o json {flag}")).await;
        let report: Value = serde_json::from_str(&report).unwrap();
        let expected = json!({"expired": 0, "no_room": 0, "leased": 0, "options": true});
        assert_eq!(report["primitives"][0]["left_out"], expected, "{flag}");
    }
    assert_eq!(ok(&synod, "synod map len m").await, "6\n");
}

#[tokio::test]
async fn tokens_of_a_younger_group_outdate_no_holder_but_still_reject_earlier_ones() {
    let older = Synod::start(2, 1).await;
    let younger = Synod::start(2, 1).await;
    let write = r#"synod value set v new --if-fence "deploy:$SYNOD_FENCE""#;
    ok(&younger, &format!("synod lock run deploy -- sh -c '{write}'; synod backup create --file b.synod"))
        .await;
    let earlier = ok(&older, "synod lock run deploy -- sh -c 'echo $SYNOD_FENCE'").await;
    let undo = format!("synod backup undo value v --from {}/b.synod", younger.dir.path().display());
    let stale = format!("synod value set v stale --if-fence deploy:{}", earlier.trim());
    let output = run(
        &older,
        &format!("synod lock run deploy -- sh -ec '{undo}; {stale} || true; synod value get v; {write}'"),
    )
    .await;
    assert!(
        output.code == 0 && output.err.contains("outdated") && output.out.contains("new\n"),
        "{output:?}"
    );
}

#[tokio::test]
async fn report_counts_the_items_of_lists_queues_and_streams() {
    let synod = Synod::start(1, 1).await;
    let add = |items: &str| {
        format!(
            "synod list append list {items}; synod queue push queue {items}; for item in {items}; do synod stream publish stream s $item; done"
        )
    };
    ok(&synod, &format!("{}; synod backup create --file b.synod; {}", add("a b"), add("c"))).await;
    let output = run(&synod, "synod backup undo --all --from b.synod --dry-run").await;
    assert!(output.code == 0 && output.err.contains("stays as it is"), "{output:?}");
    assert!(output.err.contains("a dry run cannot tell"), "{output:?}");
    for kind in ["list", "queue", "stream"] {
        let replace = format!("{kind} {kind} --from b.synod --replace");
        assert_eq!(
            undo(&synod, &format!("{replace} --dry-run")).await,
            json!(["replace", null, null, 3]),
            "{kind}"
        );
        assert_eq!(undo(&synod, &replace).await, json!(["replace", 2, 0, 3]), "{kind}");
    }
}
