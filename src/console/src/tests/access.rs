//! Who can see what.

use serde_json::json;
use synod_node::ClientAccess;

use super::fixture::{ORDERS, Served, resource};

#[tokio::test]
async fn every_route_needs_a_token_and_a_permission() {
    let served = Served::of(vec![resource("shop", "orders", &[])]).await;
    for route in [
        "groups".to_owned(),
        "groups?namespace=shop".to_owned(),
        format!("group?{ORDERS}"),
        "group?namespace=shop&group=missing".to_owned(),
        format!("load?{ORDERS}"),
        format!("metrics?{ORDERS}"),
        format!("primitives?{ORDERS}"),
        format!("read/counter?{ORDERS}&name=a"),
        format!("watch/events?{ORDERS}&name=a&kind=map"),
    ] {
        assert_eq!(served.send("GET", &format!("/api/{route}"), &[]).await.status(), 401, "{route}");
        assert_eq!(served.error("expired", &route).await.0, 401, "{route}");
        let (status, message) = served.error("stranger", &route).await;
        assert!(status == 403 && message.contains("rolebinding"), "{route}: {message}");
    }
}

#[tokio::test]
async fn list_has_only_the_groups_of_a_permitted_namespace() {
    let served = Served::of(vec![resource("shop", "orders", &[]), resource("shop-2", "secret", &[])]).await;
    assert_eq!(served.error("viewer", "groups").await.0, 403);
    assert_eq!(served.error("viewer", "groups?namespace=shop-2").await.0, 403);
    let page = served.get("viewer", "groups?namespace=shop").await;
    assert_eq!((&page["total"], &page["groups"][0]["name"]), (&json!(1), &json!("orders")));
}

#[tokio::test]
async fn data_needs_the_permission_for_its_application_also_in_an_open_group() {
    for access in [ClientAccess::Restricted, ClientAccess::Open] {
        let served = Served::with_node(access).await;
        served.put("cart", "alice", b"1").await;
        served.put("till", "bob", b"2").await;
        let of =
            |route, application| format!("{route}?{ORDERS}&application={application}&name=users&kind=map");
        assert_eq!(served.get("cart", &of("read/keys", "cart")).await["entries"][0]["key"], "alice");
        assert_eq!(served.get("admin", &of("read/keys", "till")).await["entries"][0]["key"], "bob");
        for route in ["read/keys", "watch/events"] {
            for (user, application) in [("cart", "till"), ("viewer", "cart")] {
                let (status, message) = served.error(user, &of(route, application)).await;
                assert!(status == 403 && message.contains("/data"), "{user} {route}: {message}");
                let rule = format!(
                    "--verb=get --resource=partitiongroups.synod.dev/data --resource-name=orders/{application}`"
                );
                assert!(message.contains(&rule) && !message.contains("--clusterrole"), "{message}");
                assert!(message.contains("synod-data-reader"), "{message}");
            }
        }

        let names = |application| format!("primitives?{ORDERS}&application={application}");
        assert_eq!(served.get("viewer", &names("")).await["applications"], json!(["cart", "till"]));
        let numbers = json!({"bytes": "171", "length": "1"});
        let own = json!([{"application": "cart", "kind": "map", "name": "users", "numbers": numbers, "isUpperBound": false, "isPaused": false}]);
        assert_eq!(served.get("cart", &names("cart")).await["primitives"], own);
        for application in ["", "till"] {
            assert_eq!(served.error("cart", &names(application)).await.0, 403);
        }
    }
}

#[tokio::test]
async fn load_has_only_permitted_applications_also_in_an_open_group() {
    for access in [ClientAccess::Restricted, ClientAccess::Open] {
        let served = Served::with_node(access).await;
        served.put("cart", "alice", b"1").await;
        served.put("till", "bob", b"2").await;
        let of = |application| format!("load?{ORDERS}&application={application}");
        synod_harness::eventually("both applications have accounts", async || {
            let load = served.get("admin", &of("")).await.to_string();
            synod_harness::check(load, |load| load.contains("cart") && load.contains("till"))
        })
        .await;
        let own = served.get("cart", &of("cart")).await;
        assert_eq!(own["primitives"][0]["name"], "users");
        assert!(!own.to_string().contains("till"), "{own}");
        for (user, application) in [("cart", ""), ("cart", "till"), ("viewer", "")] {
            assert_eq!(served.error(user, &of(application)).await.0, 403, "{user} {application}");
        }
    }
}
