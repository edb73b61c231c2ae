//! The sessions of a website, which all of its servers share. A session ends when it was not used for some time.

use std::time::Duration;

use futures::StreamExt as _;
use synod_client::hash::Change;
use synod_client::{Client, ErrorCode, Hash, Result};
use synod_harness::soon;

use super::process;

/// A session.
#[derive(Debug, PartialEq)]
struct Session {
    user: String,
    views: i64,
}

async fn log_in(sessions: &Hash, id: &str, user: &str, idle: Duration) -> Result<()> {
    sessions.set(id, [("user", user.to_owned())]).if_absent().key_ttl(idle).await?;
    Ok(())
}

/// Counts a view, and lets the session live longer. Returns `None` if the session has ended.
async fn view(sessions: &Hash, id: &str, page: &str, idle: Duration) -> Result<Option<Session>> {
    let Some(user) = sessions.get(id, "user").await? else { return Ok(None) };
    let views = sessions.increment(id, "views", 1).await?;
    sessions.set(id, [("page", page.to_owned())]).key_ttl(idle).await?;
    Ok(Some(Session { user: String::from_utf8_lossy(&user.value).into_owned(), views }))
}

#[tokio::test]
async fn servers_share_a_session_until_it_was_idle_for_too_long() {
    let client = Client::embedded().partitions(3).await.unwrap();
    let sessions = client.default_group().await.unwrap().hash("sessions");
    let (_server, other) = process(&client).await;
    let (hour, moment) = (Duration::from_secs(3_600), Duration::from_millis(100));
    log_in(&sessions, "s1", "alice", hour).await.unwrap();
    let taken = log_in(&other.hash("sessions"), "s1", "mallory", hour).await.unwrap_err();
    assert_eq!(taken.code(), ErrorCode::AlreadyExists);

    let views = (0..20).map(|_| view(&sessions, "s1", "/", hour));
    let views = futures::future::try_join_all(views).await.unwrap();
    assert!(views.iter().all(|session| session.as_ref().unwrap().user == "alice"));
    assert_eq!(sessions.get("s1", "views").await.unwrap().unwrap().number(), Some(20), "no view is lost");
    let mut changes = sessions.events().key("s1").await.unwrap();
    let last = view(&other.hash("sessions"), "s1", "/logout", moment).await.unwrap();
    assert_eq!(last, Some(Session { user: "alice".into(), views: 21 }));
    let expired = async {
        while !matches!(
            changes.next().await.unwrap().unwrap().change,
            Change::Deleted { expired: true, .. } | Change::Removed { expired: true, .. }
        ) {}
    };
    soon("the end of the session", expired).await;
    assert_eq!(view(&sessions, "s1", "/", hour).await.unwrap(), None);
}
