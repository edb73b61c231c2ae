//! `synod backup`, `spec.backup` and `spec.bootstrap`.
//!
//! The store is a directory. `tests/external/backup/run` sets `SYNOD_TEST_S3` to the endpoint of an S3 server instead.

use std::path::Path;

use jiff::Timestamp;
use serde_json::{Value, json};
use synod_effort::by_effort;
use synod_harness::{DEADLINE, eventually};
use synod_tests::running::protocol;
use tokio::time::timeout;

use super::synod::{Output, Synod};

const KEY: &str = "a-key-for-tests-that-has-more-than-32-bytes";

/// The credentials with which `tests/external/backup/run` starts the server.
const ACCESS_KEY_ID: &str = "synod-test";
const SECRET_ACCESS_KEY: &str = "synod-test-secret";

/// `synod dev` with the Secrets `key` and `s3`, and an empty store.
struct Setup {
    synod: Synod,
    /// The store in a spec.
    store: Value,
    /// The store in a command.
    from: String,
}

impl Setup {
    async fn start() -> Self {
        let synod = Synod::start(2, 1).await;
        let dir = synod.dir.path();
        let (store, from) = match std::env::var("SYNOD_TEST_S3") {
            Ok(endpoint) => {
                let url = format!("s3://backups/test{}", dir.file_name().unwrap().display());
                let from = format!("--from '{url}?endpoint={endpoint}' --credentials secrets/s3");
                (json!({"url": url, "endpoint": endpoint, "credentials": {"secretName": "s3"}}), from)
            }
            Err(_) => (json!({"url": format!("file://{}/store", dir.display())}), "--from store".to_owned()),
        };
        let setup = Self { synod, store, from };
        setup.write_secret("key/key", KEY);
        setup.write_secret("s3/AWS_ACCESS_KEY_ID", ACCESS_KEY_ID);
        setup.write_secret("s3/AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY);
        setup
    }

    fn write_secret(&self, entry: &str, content: &str) {
        let (staged, path) =
            (self.synod.dir.path().join("staged"), self.synod.dir.path().join("secrets").join(entry));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&staged, content).unwrap();
        std::fs::rename(staged, path).unwrap();
    }

    /// Runs a script, in which `FROM` stands for the options of the store.
    async fn run(&self, script: &str) -> Output {
        let output = self.synod.shell(&script.replace("FROM", &self.from)).output();
        let output = timeout(DEADLINE, output).await.expect(script).unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Output { code: output.status.code().unwrap(), out: text(output.stdout), err: text(output.stderr) }
    }

    async fn ok(&self, script: &str) -> String {
        let output = self.run(script).await;
        assert_eq!(output.code, 0, "{script}: {output:?}");
        output.out
    }

    async fn json(&self, script: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{script} -o json")).await).unwrap()
    }

    async fn fails(&self, script: &str, cause: &str) -> i32 {
        let output = self.run(script).await;
        assert!(output.code != 0 && output.err.contains(cause), "{script}: {output:?}");
        output.code
    }

    async fn create(&self, name: &str, mut spec: Value) {
        spec["protocol"] = json!({"type": protocol()});
        let group = json!({"apiVersion": "synod.dev/v1alpha1", "kind": "PartitionGroup", "metadata": {"name": name}, "spec": spec});
        self.ok(&format!("echo '{group}' | synod group create -")).await;
    }

    /// Waits until a group is ready, or its message contains a text.
    async fn wait_for(&self, group: &str, text: Option<&str>) {
        let is_reached = |group: &Value| match text {
            Some(text) => group["ready"] == false && group["message"].as_str().unwrap().contains(text),
            None => group["ready"] == true,
        };
        self.synod.wait_until(&format!("group get {group}"), is_reached).await;
    }

    async fn wait_for_base(&self, group: &str) {
        self.synod
            .wait_until(&format!("backup list -g {group}"), |list| list[0]["windows"][0].is_object())
            .await;
    }
}

fn assert_no_secrets_in(path: &Path) {
    if path.is_dir() {
        return std::fs::read_dir(path)
            .unwrap()
            .for_each(|entry| assert_no_secrets_in(&entry.unwrap().path()));
    }
    if path.extension().is_some_and(|extension| extension == "log" || extension == "yaml") {
        let text = std::fs::read_to_string(path).unwrap();
        assert!(!text.contains(KEY) && !text.contains(SECRET_ACCESS_KEY), "{}", path.display());
    }
}

#[tokio::test]
async fn deleted_group_is_restored_to_the_time_before_a_mistake() {
    let setup = Setup::start().await;
    let backup = json!({"destination": setup.store, "encryption": {"secretName": "key"}});
    setup.create("shop", json!({"partitions": 2, "backup": backup})).await;
    setup.synod.dev.wait_for_stdout("verified the backup of default/shop").await;
    setup.ok("seq 500 | sed 's/.*/user-&,a/' | synod map import users --no-header -g shop").await;
    let expected = setup.ok("synod map export users -g shop | sort").await;
    let time = Timestamp::from_millisecond(Timestamp::now().as_millisecond() + 2).unwrap();
    eventually("the time has passed", async || Timestamp::now().as_millisecond() > time.as_millisecond())
        .await;
    setup.ok("synod map clear users -g shop && synod map put users late 1 -g shop").await;
    let fence = async |group: &str| {
        let fence = setup.ok(&format!("synod lock run deploy -g {group} -- printenv SYNOD_FENCE")).await;
        fence.trim().parse::<u64>().unwrap()
    };
    let last_fence = fence("shop").await;
    assert!(setup.json("synod backup create -g shop").await["bytes"].as_u64().unwrap() > 0);
    setup.ok("synod group delete shop").await;

    let list = setup.json("synod backup list FROM --keys secrets/key").await;
    let (listed, others) = list.as_array().unwrap().split_first().unwrap();
    assert_eq!(
        (&listed["group"], &listed["encrypted"], others),
        (&json!("default/shop"), &json!(true), &[][..])
    );
    assert!(listed["verified"].is_string() && listed["windows"].as_array().unwrap().len() == 1, "{listed}");
    let verified = setup.json("synod backup verify FROM --keys secrets/key").await;
    assert_eq!((&verified["id"], verified["partitions"].as_array().unwrap().len()), (&listed["id"], 2));

    setup.ok(&format!("synod backup restore shop FROM --keys secrets/key --time {time}")).await;
    assert_eq!(setup.ok("synod map export users -g shop | sort").await, expected);
    assert!(fence("shop").await > last_fence);
    setup.ok("synod backup restore other/latest FROM --keys secrets/key --replicas 1").await;
    assert_eq!(
        setup.ok("synod map get users late -g other/latest; synod map len users -g other/latest").await,
        "1\n1\n"
    );

    assert_eq!(setup.fails("synod backup restore shop FROM --keys secrets/key", "never overwrites").await, 4);
    setup
        .fails("synod backup restore early FROM --keys secrets/key --time 2001-01-01T00:00:00Z", "2001-01-01")
        .await;
    setup.fails("synod backup verify FROM", "key").await;
    assert_eq!(setup.run("synod group get early").await.code, 3);
    assert_no_secrets_in(&setup.synod.dir.path().join("data"));
}

#[tokio::test]
async fn bug_restore_with_a_key_rejects_an_unencrypted_backup_unless_it_is_allowed() {
    let setup = Setup::start().await;
    setup
        .create("shop", json!({"partitions": 1, "replicas": 1, "backup": {"destination": setup.store}}))
        .await;
    setup.wait_for("shop", None).await;
    setup.wait_for_base("shop").await;
    setup.ok("synod counter increment visits -g shop && synod backup create -g shop").await;
    setup.fails("synod backup verify FROM --keys secrets/key", "--require-encryption=false").await;
    let listed = setup.json("synod backup list FROM --keys secrets/key").await;
    assert!(listed[0]["problem"].as_str().unwrap().contains("is not encrypted"), "{listed}");
    let from = json!({"source": setup.store, "encryption": {"secretName": "key"}});
    setup.create("forged", json!({"partitions": 1, "replicas": 1, "bootstrap": {"fromBackup": from}})).await;
    setup.wait_for("forged", Some("is not encrypted")).await;

    setup
        .ok("synod backup restore copy FROM --keys secrets/key --require-encryption=false --replicas 1")
        .await;
    assert_eq!(setup.ok("synod counter get visits -g copy").await, "1\n");
}

#[tokio::test]
async fn bug_same_manifest_brings_a_group_back_after_each_loss() {
    let setup = Setup::start().await;
    let spec = || {
        let encryption = json!({"secretName": "key", "required": true});
        let backup = json!({"destination": setup.store, "encryption": encryption, "restoreIfExists": true});
        json!({"partitions": 2, "replicas": 1, "backup": backup})
    };
    let mut last_fence = 0_u64;
    for life in 1..=3 {
        setup.create("shop", spec()).await;
        setup.wait_for("shop", None).await;
        assert_eq!(setup.ok("synod counter increment lives -g shop").await, format!("{life}\n"));
        let fence =
            setup.ok("synod lock run deploy -g shop -- printenv SYNOD_FENCE").await.trim().parse().unwrap();
        assert!(std::mem::replace(&mut last_fence, fence) < fence);
        setup.ok("head -c 9000000 /dev/urandom > blob; synod objects put files blob blob -g shop").await;
        setup.ok("synod backup create -g shop && synod group delete shop").await;
    }
    setup.write_secret("key/key", &KEY.to_uppercase());
    setup.create("shop", spec()).await;
    setup.wait_for("shop", Some("wrong key")).await;
    setup.write_secret("key/key", KEY);
    setup.wait_for("shop", None).await;
    setup.ok("synod objects get files blob -g shop | cmp - blob").await;
}

#[tokio::test]
async fn bug_new_group_waits_for_a_decision_about_the_backup_of_its_predecessor() {
    let setup = Setup::start().await;
    let spec = |skipped: Option<&str>| {
        let backup = json!({"destination": setup.store, "skipRestore": skipped});
        json!({"partitions": 2, "replicas": 1, "backup": backup})
    };
    setup.create("shop", spec(None)).await;
    setup.wait_for("shop", None).await;
    setup.ok("synod map put orders 17 paid -g shop && synod backup create -g shop").await;
    setup.ok("synod group delete shop").await;
    let list = setup.json("synod backup list FROM").await;
    let id = list[0]["id"].as_str().unwrap();

    setup.create("shop", spec(None)).await;
    setup.wait_for("shop", Some(&format!("has left the backup {id},"))).await;
    for status in ["synod status -g shop", "synod group status shop"] {
        assert_eq!(setup.fails(status, "spec.backup.skipRestore").await, 5);
    }
    assert_eq!(setup.fails("synod map get orders 17 -g shop --timeout 500ms", "`synod status`").await, 5);
    assert_eq!(setup.json("synod backup list FROM").await.as_array().unwrap().len(), 1);
    setup.create("bystander", spec(None)).await;
    setup.wait_for("bystander", None).await;

    setup.ok("synod group delete shop").await;
    setup.create("shop", spec(Some(id))).await;
    setup.wait_for("shop", None).await;
    assert_eq!(setup.run("synod map get orders 17 -g shop").await.code, 3);

    // The decision does not cover the next loss.
    setup.ok("synod backup create -g shop && synod group delete shop").await;
    setup.create("shop", spec(Some(id))).await;
    setup.wait_for("shop", Some("has left the backup")).await;
}

#[tokio::test]
async fn bug_file_of_a_group_with_a_key_is_unencrypted_only_on_request() {
    let setup = Setup::start().await;
    let backup = json!({"destination": setup.store, "encryption": {"secretName": "key"}});
    setup.create("shop", json!({"partitions": 1, "replicas": 1, "backup": backup})).await;
    setup.wait_for("shop", None).await;
    assert_eq!(setup.fails("synod backup create -g shop --keys other", "applies only to a file").await, 2);
    setup.ok("SYNOD_BACKUP_KEYS=secrets/key synod backup create -g shop").await;
    let create = "synod backup create -g shop --file shop.synod";
    assert_eq!(setup.fails(create, "--unencrypted").await, 2);
    setup.ok(&format!("test ! -e shop.synod && {create} --keys secrets/key")).await;
    setup.fails("synod backup verify --from shop.synod", "no key was given").await;
    setup.ok(&format!("{create} --unencrypted && synod backup verify --from shop.synod")).await;
}

#[tokio::test]
async fn bug_rehearsal_with_the_same_manifest_forks_the_backup_until_it_is_discarded() {
    let production = Setup::start().await;
    let rehearsal = Setup::start().await;
    let spec = json!({"partitions": 1, "replicas": 1, "backup": {"destination": production.store, "restoreIfExists": true}});
    production.create("shop", spec.clone()).await;
    production.wait_for("shop", None).await;
    production.ok("synod value set owner production -g shop && synod backup create -g shop").await;
    rehearsal.create("shop", spec.clone()).await;
    rehearsal.wait_for("shop", None).await;
    rehearsal.ok("synod value set owner rehearsal -g shop && synod backup create -g shop").await;
    let is_forked =
        async || rehearsal.run("synod status -g shop").await.out.contains("the backup has forked");
    eventually("the rehearsal reports the fork", is_forked).await;
    production.ok("synod group delete shop").await;
    rehearsal.ok("synod backup create -g shop && synod group delete shop").await;

    production.create("shop", spec).await;
    production.wait_for("shop", Some("the backup has forked")).await;
    let list = production.json("synod backup list FROM").await;
    let fork = list[0]["fork"].as_str().unwrap();
    let later = fork.split_once(" (begun later").unwrap().0.rsplit(' ').next().unwrap();
    production.ok(&format!("synod backup discard {later} FROM")).await;
    production.wait_for("shop", None).await;
    assert_eq!(production.ok("synod value get owner -g shop").await, "production\n");
}

#[tokio::test]
async fn bug_restore_says_its_time_and_can_keep_what_has_expired_since() {
    let setup = Setup::start().await;
    let put = format!("synod map put users alice 1 --ttl {}s", by_effort(25, 60));
    setup.ok(&format!("{put} && synod backup create --file sample.synod")).await;
    eventually("the entry has expired", async || setup.run("synod map get users alice").await.code == 3)
        .await;
    let restored = setup.run("synod backup restore kept --from sample.synod --replicas 1 --keep-time").await;
    assert!(restored.err.contains("the group has the writes until 2"), "{restored:?}");
    assert_eq!(
        setup.ok("synod map put users bob 2 -g kept > /dev/null; synod map get users alice -g kept").await,
        "1\n"
    );
}

#[tokio::test]
async fn file_of_a_group_without_a_destination_is_restored_unless_it_is_truncated() {
    let setup = Setup::start().await;
    setup.ok("synod map transaction users put alice 1 put bob 2 && synod queue push jobs first").await;
    assert_eq!(setup.fails("synod backup list", "has no continuous backup").await, 3);
    assert_eq!(setup.fails("synod backup create --file sample.tar", "ends in .synod").await, 2);
    let created = setup.json("mkdir out && synod backup create --file out/sample.synod").await;
    assert_eq!(
        setup.ok("ls -A out; wc -c < out/sample.synod").await,
        format!("sample.synod\n{}\n", created["bytes"])
    );
    setup.ok("synod map clear users && synod backup verify --from out/sample.synod").await;
    setup.ok("synod backup restore copy --from out/sample.synod --replicas 1").await;
    assert_eq!(setup.ok("synod map get users bob -g copy; synod queue pop jobs -g copy").await, "2\nfirst\n");
    assert_eq!(setup.ok("synod map len users").await, "0\n", "a client without a name finds the original");

    setup
        .fails(
            "head -c -9 out/sample.synod > short.synod; synod backup verify --from short.synod",
            "short.synod",
        )
        .await;
    setup
        .fails("synod backup restore short --from short.synod --partitions 2 --replicas 1", "short.synod")
        .await;
    assert_eq!(setup.run("synod group status short").await.code, 5);
}

#[tokio::test]
async fn group_serves_without_its_key_and_a_restore_waits_for_the_right_one() {
    let setup = Setup::start().await;
    let backup =
        json!({"destination": setup.store, "encryption": {"secretName": "late"}, "skipRestore": "Always"});
    setup.create("shop", json!({"partitions": 2, "replicas": 1, "backup": backup})).await;
    setup.synod.dev.wait_for_stderr("partition 0 of default/shop is not backed up").await;
    setup.wait_for("shop", None).await;
    setup.ok("synod map put users alice 1 -g shop").await;
    assert_eq!(setup.json("synod backup list -g shop").await[0]["windows"], json!([]));
    setup.write_secret("late/key", KEY);
    setup.wait_for_base("shop").await;
    setup.ok("synod backup create -g shop").await;

    let restoring = |partitions: u32, secret: &str| {
        let from = json!({"source": setup.store, "encryption": {"secretName": secret}});
        json!({"partitions": partitions, "replicas": 1, "bootstrap": {"fromBackup": from}})
    };
    setup.create("wider", restoring(3, "key")).await;
    setup.wait_for("wider", Some("spec.partitions is 3, but the backup has 2")).await;
    setup.write_secret("wrong/key", &KEY.to_uppercase());
    setup.create("copy", restoring(2, "wrong")).await;
    setup.wait_for("copy", Some("cannot restore the backup")).await;
    let status = setup.run("synod status -g copy").await;
    assert!(status.code == 5 && status.err.contains("cannot restore the backup"), "{status:?}");
    assert_eq!(setup.run("synod map put users bob 2 -g copy --timeout 500ms").await.code, 5);
    setup.write_secret("wrong/earlier", KEY);
    setup.wait_for("copy", None).await;
    assert_eq!(setup.ok("synod map get users alice -g copy; synod map len users -g copy").await, "1\n1\n");
}

#[tokio::test]
async fn file_is_saved_although_a_leader_changes() {
    let synod = Synod::start(2, 3).await;
    let map = synod.dev.client().await.default_group().await.unwrap().map("users");
    map.put("alice", "1").await.unwrap();
    let (out, mut nodes) = (synod.dir.path().join("out"), ["node-0", "node-1"].into_iter().cycle());
    std::fs::create_dir(&out).unwrap();
    let file = out.join("sample.synod").display().to_string();
    let arguments = ["backup", "create", "--file", &file];
    // The transfer can miss the export.
    eventually("a transfer interrupts an export", async || {
        let node = nodes.next().unwrap();
        let transfer = async {
            let has_begun = || std::fs::read_dir(&out).unwrap().next().is_some();
            eventually("the export has begun", async || has_begun()).await;
            synod.dev.make_leader(node).await;
        };
        let (saved, ()) = tokio::join!(synod.run(&arguments), transfer);
        assert_eq!(saved.code, 0, "{saved:?}");
        let has_repeated = saved.err.contains("the backup starts again");
        if !has_repeated {
            std::fs::remove_file(&file).unwrap();
        }
        has_repeated
    })
    .await;
    synod.run(&["backup", "restore", "copy", "--from", &file, "--replicas", "1"]).await;
    assert_eq!(synod.line("map get users alice -g copy").await, "1\n");
}
