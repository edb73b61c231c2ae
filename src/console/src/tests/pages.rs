//! Files, methods and headers.

use super::fixture::Served;

#[tokio::test]
async fn every_response_has_the_content_security_policy() {
    let served = Served::of(Vec::new()).await;
    for (path, status, kind) in [
        ("/", 200, "text/html; charset=utf-8"),
        ("/main.js", 200, "text/javascript; charset=utf-8"),
        ("/../Cargo.toml", 404, "application/json"),
        ("/api/groups", 401, "application/json"),
    ] {
        let response = served.send("GET", path, &[]).await;
        let header = |name: &str| response.headers()[name].to_str().unwrap();
        assert_eq!((response.status().as_u16(), header("content-type")), (status, kind), "{path}");
        assert_eq!(header("x-content-type-options"), "nosniff");
        let policy = header("content-security-policy");
        assert!(
            policy.starts_with("default-src 'none';") && policy.ends_with("trusted-types 'none'"),
            "{policy}"
        );
        assert!(!policy.contains("unsafe") && !policy.contains('*'), "{policy}");
    }
}

#[tokio::test]
async fn other_methods_hosts_and_sites_are_rejected_despite_a_token() {
    let served = Served::of(Vec::new()).await;
    let status = async |method, path, header| {
        served.send(method, path, &[("authorization", "Bearer admin"), header]).await.status().as_u16()
    };
    let own = ("sec-fetch-site", "same-origin");
    assert_eq!(status("GET", "/api/groups", own).await, 200);
    for method in ["POST", "PUT", "PATCH", "DELETE", "OPTIONS"] {
        assert_eq!(status(method, "/api/groups", own).await, 405, "{method}");
    }
    for path in ["/", "/api/groups"] {
        assert_eq!(status("GET", path, ("host", "console.example")).await, 421, "{path}");
    }
    assert_eq!(status("GET", "/api/groups", ("sec-fetch-site", "cross-site")).await, 403);
}

#[tokio::test]
async fn invalid_parameter_is_named() {
    let served = Served::of(Vec::new()).await;
    let users = "namespace=shop&group=orders&name=users";
    for (route, parameter) in [
        ("groups?offset=-1".to_owned(), "offset"),
        ("groups?namespace=Shop".to_owned(), "namespace"),
        ("groups?filter=a&filter=b".to_owned(), "filter"),
        ("groups?color=red".to_owned(), "color"),
        ("group?namespace=shop".to_owned(), "group"),
        ("metrics?group=orders".to_owned(), "namespace"),
        ("primitives?namespace=shop&group=orders&kind=tree".to_owned(), "kind"),
        ("read/counter?namespace=shop&group=orders".to_owned(), "name"),
        ("read/counter?namespace=shop&group=orders&name=%00".to_owned(), "name"),
        (format!("read/counter?{users}&application=%0A"), "application"),
        (format!("read/counter?{users}&delta=1"), "delta"),
        (format!("read/keys?{users}"), "kind"),
        (format!("read/keys?{users}&kind=map&limit=0"), "limit"),
        (format!("read/keys?{users}&kind=map&limit=101"), "limit"),
        (format!("read/keys?{users}&kind=map&value_bytes=65537"), "value_bytes"),
        (format!("read/queue-messages?{users}&dead=yes"), "dead"),
        (format!("read/queue-messages?{users}&state=done"), "state"),
        (format!("read/queue-messages?{users}&state=unspecified"), "state"),
        (format!("read/stream-messages?{users}&since_ms=-1"), "since_ms"),
        (format!("read/keyspace?{users}&key=abc"), "key"),
        (format!("watch/keyspace?{users}&range_end=%2B1"), "range_end"),
    ] {
        let (status, message) = served.error("admin", &route).await;
        assert_eq!(status, 400, "{route}: {message}");
        assert!(message.starts_with(&format!("invalid parameter \"{parameter}\": ")), "{route}: {message}");
    }
    let (status, message) = served.error("admin", &format!("read/map.v1.Map/Put?{users}")).await;
    assert_eq!(status, 404, "{message}");
}
