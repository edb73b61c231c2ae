//! Invalid settings are rejected before any request, and no message contains a secret.

use super::*;
use crate::Credentials;
use crate::store::objects::redacted;

#[test]
fn invalid_url_is_rejected_without_quoting_it() {
    for (url, cause) in [
        ("", "use s3://BUCKET/PREFIX"),
        ("ftp://host/hunter2", "use s3://BUCKET/PREFIX"),
        ("s3://user:hunter2@bucket/prefix", "must not contain credentials"),
        ("s3://bucket?secret_key=hunter2", "use only endpoint, region, proxy"),
        ("s3://bucket?proxy=http://user:hunter2@proxy", "must not contain credentials"),
        ("s3://bucket?checksum=hunter2", "use SHA256 or None as the checksum"),
        ("s3://bucket?kmsKeyId=hunter2", "needs serverSideEncryption"),
        ("s3://bucket?endpoint=http://user:hunter2@127.0.0.1", "must not contain credentials"),
        ("s3://bucket?endpoint=hunter2", "https://HOST:PORT"),
        ("s3://bucket?region=a/hunter2", "in the region"),
        ("s3://host:9000/bucket", "a bucket has no port"),
        ("az://container", "?account=NAME"),
        ("gs://bucket/prefix", "needs credentials"),
    ] {
        let checked = Location::new(url).check();
        assert!(!format!("{checked:?}").contains("hunter2"), "{checked:?}");
        assert_fails(checked, cause);
    }
    for id in ["", "..", "a/b", &"x".repeat(64)] {
        assert_fails(Settings::new(Location::new("/backups"), id).check(), "invalid backup ID");
    }
    assert_fails(Settings::new(Location::new("/a.synod"), ID).check(), "portable file");
    assert_eq!("workload-identity".parse(), Ok(Credentials::WorkloadIdentity));
}

#[test]
fn short_key_and_ambiguous_backup_are_rejected() {
    let mut world = World::new();
    assert_fails(world.hits_at(None), "contains no backup");
    world.leader();
    world.settings.id = "two".into();
    world.pass(1_000);
    world.leader();
    assert_fails(
        world.hits_at(None),
        "IDs two (default/group-1800000000000 until 2027-01-15T08:00:01Z), one (",
    );
    assert_fails(world.repository().plan(Some("three"), None), "no backup with this ID");
    std::fs::write(world.path("keys/key"), "short").unwrap();
    assert_fails(Repository::open(&world.settings.location), "use 32 to 4096 bytes");
}

/// Opening sends no request.
#[cfg(feature = "cloud")]
#[test]
fn incomplete_credentials_build_no_client() {
    let dir = tempfile::tempdir().unwrap();
    let open = |url: &str| {
        let url = format!("{url}endpoint=http://127.0.0.1:1");
        Repository::open(&Location {
            credentials: Credentials::Directory(dir.path().into()),
            ..Location::new(url)
        })
    };
    for (url, file, invalid, valid) in [
        ("s3://bucket?", "AWS_ACCESS_KEY_ID", format!("{KEY}\nmore"), None),
        ("gs://bucket?", "service-account.json", format!("\"{KEY}\""), None),
        ("az://container?account=name&", "AZURE_STORAGE_KEY", "!".to_owned(), Some("c2VjcmV0")),
    ] {
        assert_fails(open(url), &format!("lack the file {file}"));
        std::fs::write(dir.path().join(file), invalid).unwrap();
        assert_fails(open(url), &format!("invalid {file}"));
        std::fs::write(dir.path().join(file), valid.unwrap_or("word")).unwrap();
        assert_eq!(open(url).is_ok(), valid.is_some(), "{url}");
    }
    assert_fails(open("s3://bucket?"), "lack the file AWS_SECRET_ACCESS_KEY");
}

#[test]
fn message_of_a_store_loses_its_secrets() {
    let message = "Error performing PUT https://host/a?sig=one for two - 403: <?xml?><Error><Code>Denied</Code><Token>three</Token>";
    assert_eq!(
        redacted(message, &["two".to_owned()]),
        "Error performing PUT https://host/a for [secret] - 403: Denied"
    );
    for body in
        ["<Error><Message>needs two</Message></Error>", r#"{"error": 1, "error_description": "needs two"}"#]
    {
        assert_eq!(redacted(&format!("400: {body}"), &["two".to_owned()]), "400: needs [secret]");
    }
}
