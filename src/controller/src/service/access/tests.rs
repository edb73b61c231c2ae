//! Tests of access control with reviews from a table.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::*;

const ALICE: &str = "system:serviceaccount:shop:alice";

/// The users of tokens, their permissions, and the reviews that were made.
#[derive(Default)]
struct Table {
    is_unavailable: AtomicBool,
    users: Mutex<BTreeMap<String, String>>,
    permissions: Mutex<Vec<(String, Permission)>>,
    reviewed: Mutex<Vec<String>>,
}

impl Table {
    fn reviewed(&self) -> usize {
        std::mem::take(&mut *self.reviewed.lock().unwrap()).len()
    }

    fn record(&self, review: String) -> Result<(), Error> {
        self.reviewed.lock().unwrap().push(review);
        match self.is_unavailable.load(Ordering::Relaxed) {
            true => Err(Error::new(ErrorCode::Unavailable, "unavailable")),
            false => Ok(()),
        }
    }
}

#[tonic::async_trait]
impl Reviews for Arc<Table> {
    async fn identify(&self, token: &str) -> Result<Option<User>, Error> {
        self.record(token.to_owned())?;
        let name = self.users.lock().unwrap().get(token).cloned();
        Ok(name.map(|name| User { name, ..User::default() }))
    }

    async fn allows(&self, user: &User, permission: &Permission) -> Result<bool, Error> {
        self.record(format!("{} {permission:?}", user.name))?;
        Ok(self.permissions.lock().unwrap().contains(&(user.name.clone(), permission.clone())))
    }
}

fn read_permission(namespace: &str) -> Permission {
    Permission::new(Verb::Get, Resource::PartitionGroups, namespace)
}

fn authorization(header: &str) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    metadata.insert("authorization", header.parse().unwrap());
    metadata
}

fn set_up() -> (Arc<Table>, Access) {
    let table = Arc::new(Table::default());
    table.users.lock().unwrap().insert("token".into(), ALICE.into());
    table.permissions.lock().unwrap().push((ALICE.into(), read_permission("shop")));
    (table.clone(), Access::reviewed(table))
}

async fn check(access: &Access, header: &str, permission: &Permission) -> Result<(), ErrorCode> {
    let caller = access.identify(&authorization(header)).await.map_err(|error| error.code())?;
    caller.check(permission).await.map_err(|error| error.code())
}

#[tokio::test(start_paused = true)]
async fn access_requires_a_positive_review() {
    let (table, access) = set_up();
    let cases = [
        ("Bearer token", "shop", Ok(())),
        ("bearer token", "shop", Ok(())),
        ("Bearer token", "bank", Err(ErrorCode::Forbidden)),
        ("Bearer token", "", Err(ErrorCode::Forbidden)),
        ("Bearer other", "shop", Err(ErrorCode::Unauthenticated)),
        ("Bearer", "shop", Err(ErrorCode::Unauthenticated)),
        ("Bearer ", "shop", Err(ErrorCode::Unauthenticated)),
        ("Basic token", "shop", Err(ErrorCode::Unauthenticated)),
        ("token", "shop", Err(ErrorCode::Unauthenticated)),
    ];
    for (header, namespace, expected) in cases {
        assert_eq!(
            check(&access, header, &read_permission(namespace)).await,
            expected,
            "{header} {namespace}"
        );
    }
    let anonymous = access.identify(&MetadataMap::new()).await.err().unwrap();
    assert_eq!(anonymous.code(), ErrorCode::Unauthenticated);
    table.is_unavailable.store(true, Ordering::Relaxed);
    let other = read_permission("elsewhere");
    assert_eq!(
        check(&access, "Bearer token", &other).await,
        Err(ErrorCode::Unavailable),
        "a failed review must not grant access"
    );
    assert_eq!(check(&access, "Bearer new", &other).await, Err(ErrorCode::Unavailable));
    let caller = Access::open().identify(&MetadataMap::new()).await.unwrap();
    caller.check(&read_permission("")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn granted_permissions_are_cached_longer_than_denied_ones() {
    let (table, access) = set_up();
    for _ in 0..3 {
        check(&access, "Bearer token", &read_permission("shop")).await.unwrap();
        check(&access, "Bearer token", &read_permission("bank")).await.unwrap_err();
        check(&access, "Bearer other", &read_permission("shop")).await.unwrap_err();
    }
    assert_eq!(table.reviewed(), 4, "two tokens and two permissions must be reviewed once each");
    table.permissions.lock().unwrap().push((ALICE.into(), read_permission("bank")));
    tokio::time::advance(DENIED_TTL).await;
    check(&access, "Bearer token", &read_permission("bank")).await.unwrap();
    table.users.lock().unwrap().clear();
    table.permissions.lock().unwrap().clear();
    check(&access, "Bearer token", &read_permission("shop")).await.unwrap();
    assert_eq!(table.reviewed(), 1);
    tokio::time::advance(GRANTED_TTL).await;
    let result = check(&access, "Bearer token", &read_permission("shop")).await;
    assert_eq!(result, Err(ErrorCode::Unauthenticated));
    assert!(GRANTED_TTL <= Duration::from_secs(60), "a revoked permission must expire within a minute");
}

/// The number of reviews for the token `slow`, which never end. All others succeed at once.
#[derive(Default)]
struct Endless(AtomicUsize);

#[tonic::async_trait]
impl Reviews for Arc<Endless> {
    async fn identify(&self, token: &str) -> Result<Option<User>, Error> {
        Ok(Some(User { name: token.to_owned(), ..User::default() }))
    }

    async fn allows(&self, user: &User, _: &Permission) -> Result<bool, Error> {
        if user.name == "slow" {
            self.0.fetch_add(1, Ordering::Relaxed);
            std::future::pending::<()>().await;
        }
        Ok(true)
    }
}

#[tokio::test(start_paused = true)]
async fn one_token_cannot_use_all_review_slots() {
    let reviews = Arc::new(Endless::default());
    let access = Access::reviewed(reviews.clone());
    for number in 0..2 * REVIEWS_MAX {
        let access = access.clone();
        let permission = read_permission(&number.to_string());
        tokio::spawn(async move { check(&access, "Bearer slow", &permission).await });
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(reviews.0.load(Ordering::Relaxed), TOKEN_REVIEWS_MAX);
    let permission = read_permission("shop");
    let other = tokio::time::timeout(Duration::from_secs(1), check(&access, "Bearer quick", &permission));
    assert_eq!(other.await.unwrap(), Ok(()));
}

/// Whether a watch stays open for five minutes.
async fn stays_open(watch: &mut (impl Future<Output = ()> + Unpin)) -> bool {
    tokio::time::timeout(Duration::from_secs(300), watch).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn watch_ends_when_permission_or_token_is_revoked_but_not_when_reviews_fail() {
    let (table, access) = set_up();
    let watcher = async || access.identify(&authorization("Bearer token")).await.unwrap();
    let mut first = Box::pin(watcher().await.until_revoked(read_permission("shop")));
    assert!(stays_open(&mut first).await);
    table.is_unavailable.store(true, Ordering::Relaxed);
    assert!(stays_open(&mut first).await);
    table.is_unavailable.store(false, Ordering::Relaxed);
    assert!(stays_open(&mut first).await);
    let revoked = std::mem::take(&mut *table.permissions.lock().unwrap());
    assert!(!stays_open(&mut first).await);

    *table.permissions.lock().unwrap() = revoked;
    let mut second = Box::pin(watcher().await.until_revoked(read_permission("shop")));
    assert!(stays_open(&mut second).await);
    table.users.lock().unwrap().clear();
    assert!(!stays_open(&mut second).await);
    let caller = Access::open().identify(&MetadataMap::new()).await.unwrap();
    assert!(stays_open(&mut Box::pin(caller.until_revoked(read_permission("")))).await);
}

#[test]
fn denial_message_names_user_permission_and_command() {
    let permission = Permission::new(Verb::Create, Resource::Primitives, "shop");
    let cases = [
        (
            read_permission("shop").named("orders").denial_message(ALICE),
            "\"system:serviceaccount:shop:alice\" cannot get partitiongroups.synod.dev \"orders\" in namespace \
             \"shop\": ask an administrator to run `kubectl --namespace shop create role \
             synod-get-partitiongroups:orders --verb=get --resource=partitiongroups.synod.dev --resource-name=orders` \
             and `kubectl --namespace shop create rolebinding synod-get-partitiongroups:orders:shop:alice \
             --serviceaccount=shop:alice --role=synod-get-partitiongroups:orders`",
        ),
        (
            permission.denial_message("bob@example.org"),
            "\"bob@example.org\" cannot create primitives.synod.dev in namespace \"shop\": ask an administrator to run \
             `kubectl --namespace shop create role \
             synod-create-primitives --verb=create --resource=primitives.synod.dev` \
             and `kubectl --namespace shop create rolebinding synod-create-primitives:bob@example.org \
             --user=bob@example.org --role=synod-create-primitives`",
        ),
        (
            Permission::new(Verb::List, Resource::PartitionGroups, "").denial_message(ALICE),
            "\"system:serviceaccount:shop:alice\" cannot list partitiongroups.synod.dev in all namespaces: specify \
             a namespace that it can access, or ask an administrator to run `kubectl create clusterrole \
             synod-list-partitiongroups --verb=list --resource=partitiongroups.synod.dev` \
             and `kubectl create clusterrolebinding synod-list-partitiongroups:shop:alice \
             --serviceaccount=shop:alice --clusterrole=synod-list-partitiongroups`",
        ),
        (
            Permission::new(Verb::Update, Resource::GroupAdministration, "shop")
                .named("orders")
                .denial_message(ALICE),
            "\"system:serviceaccount:shop:alice\" cannot update partitiongroups.synod.dev/admin \"orders\" in namespace \
             \"shop\": ask an administrator to run `kubectl --namespace shop create role \
             synod-update-admin:orders --verb=update --resource=partitiongroups.synod.dev/admin --resource-name=orders` \
             and `kubectl --namespace shop create rolebinding synod-update-admin:orders:shop:alice \
             --serviceaccount=shop:alice --role=synod-update-admin:orders`; \
             this permission also allows changing the group",
        ),
    ];
    for (message, expected) in cases {
        assert_eq!(message, expected);
    }
}
