//! Commands that delete in bulk report on standard error how much.

use super::synod::{Synod, words};

async fn prepare(synod: &Synod, lines: &str) {
    for line in lines.split_terminator(';') {
        synod.line(line).await;
    }
}

#[tokio::test]
async fn bulk_deletions_report_their_count() {
    let synod = Synod::start(2, 1).await;
    for (before, line, out, removed) in [
        ("map put m a 1; map put m b 2", "map clear m", "", "2 entries"),
        ("", "map clear m -o jsonl", "{\"removed\":0}\n", "0 entries"),
        ("set add s a", "set clear s", "", "1 element"),
        ("indexed-map append i a 1", "indexed-map clear i", "", "1 entry"),
        ("list append l a b c d e", "list trim l 1 3", "", "3 values"),
        ("", "list clear l", "", "2 values"),
        ("multimap add u a 1 2; multimap add u b 1 2", "multimap replace u a", "", "2 previous values"),
        ("", "multimap clear u", "", "1 key"),
        ("hash set h a x=1 y=2; hash set h b x=1 y=2", "hash delete h a", "", "2 fields"),
        ("", "hash clear h", "", "1 key"),
        ("queue push q a", "queue redrive q --discard", "", "0 dead letters"),
        ("", "queue clear q", "", "1 message"),
        ("stream publish t a 1", "stream purge t", "1\n", "1 message"),
        ("keyspace put k a 1; keyspace put k b 1", "keyspace delete k --prefix a", "", "1 key"),
        ("keyspace put k c 1", "keyspace delete k --all", "", "2 keys"),
        ("", "keyspace compact k 3", "", "the history before revision 3"),
        ("", "primitive delete map none", "", "nothing: map \"none\" does not exist"),
        ("", "bloom reset none", "", "nothing: bloom \"none\" does not exist"),
    ] {
        prepare(&synod, before).await;
        let output = synod.run(&words(line)).await;
        assert_eq!((output.code, output.out.as_str()), (0, out), "{line}: {output:?}");
        assert_eq!(output.err, format!("removed {removed}\n"), "{line}");
    }
}

#[tokio::test]
async fn deletions_without_a_count_report_the_previous_size() {
    let synod = Synod::start(1, 1).await;
    prepare(&synod, "map put m a 1; map put m b 2; hyperloglog add h a").await;
    for (line, start) in [
        ("primitive delete map m", "removed map \"m\", which had 2 items in "),
        ("hyperloglog reset h", "removed all data of hyperloglog \"h\", which had "),
        ("group delete sample", "removed group \"sample\", which had "),
    ] {
        let output = synod.run(&words(line)).await;
        // A slow command first reports its progress.
        let last = output.err.lines().last().unwrap_or_default();
        assert!(output.code == 0 && output.out.is_empty() && last.starts_with(start), "{output:?}");
    }
}

#[tokio::test]
async fn multimap_warns_about_a_change_without_values() {
    let synod = Synod::start(1, 1).await;
    synod.line("multimap add m a 1").await;
    for (line, hint) in [("multimap add m a", "nothing to add"), ("multimap remove m a", "multimap replace")]
    {
        let output = synod.run(&words(line)).await;
        assert!(
            output.code == 0 && output.err.starts_with("warning: ") && output.err.contains(hint),
            "{output:?}"
        );
        assert_eq!(synod.line("multimap contains m a 1").await, "true\n");
    }
    assert_eq!(synod.run(&words("multimap remove m a 1")).await.err, "");
}

#[tokio::test]
async fn empty_argument_or_variable_deletes_nothing() {
    let synod = Synod::start(1, 1).await;
    prepare(&synod, "keyspace put k a 1; keyspace put k b 1").await;
    for line in ["keyspace delete k", "keyspace delete k a --all", "keyspace delete k --prefix a --all"] {
        assert_eq!(synod.run(&words(line)).await.code, 2, "{line}");
    }
    let output = synod.run(&["keyspace", "delete", "k", "--prefix", ""]).await;
    assert!(output.code == 2 && output.err.contains("--prefix is empty"), "{output:?}");
    for variable in [
        "SYNOD_APPLICATION",
        "SYNOD_GROUP",
        "SYNOD_NAMESPACE",
        "SYNOD_CREDENTIALS",
        "SYNOD_TOKEN",
        "SYNOD_TLS_DIR",
        "SYNOD_TIMEOUT",
    ] {
        let output =
            synod.command(&words("keyspace delete k --all")).env(variable, "").output().await.unwrap();
        let is_named = String::from_utf8_lossy(&output.stderr).contains(&format!("{variable} is empty"));
        assert!(output.status.code() == Some(2) && is_named, "{output:?}");
    }
    assert_eq!(synod.json(&words("keyspace delete k --all")).await["removed"], 2);
}
