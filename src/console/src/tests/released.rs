//! A console with the source and the directory of earlier releases.
#![expect(deprecated)]

use std::sync::Arc;

use synod_api::PartitionGroup;
use synod_controller::service::{Access, Catalog, Directory, GroupKey, Groups};
use synod_types::Error;
use tokio::sync::watch;

use super::fixture::{ORDERS, Served, resource};
use crate::{Console, Source};

struct OneGroup;

impl Source for OneGroup {
    fn groups(&self) -> Vec<Arc<PartitionGroup>> {
        vec![Arc::new(resource("shop", "orders", &[["Ready", "False", "Rolling"]]).into())]
    }

    fn group(&self, _: &GroupKey) -> Option<Arc<PartitionGroup>> {
        Source::groups(self).pop()
    }

    fn metrics_addresses(&self, _: &GroupKey) -> Vec<String> {
        Vec::new()
    }
}

impl Directory for OneGroup {
    fn groups(&self) -> watch::Receiver<Groups> {
        Catalog::new(0).subscribe()
    }

    async fn create_group(&self, _: PartitionGroup) -> Result<(), Error> {
        panic!("the console is read-only")
    }

    async fn delete_group(&self, _: &str, _: &str) -> Result<(), Error> {
        panic!("the console is read-only")
    }
}

#[tokio::test]
async fn console_shows_the_groups_of_an_earlier_source() {
    let served = Served::console(Console::new(Arc::new(OneGroup), Access::open(), OneGroup)).await;
    assert_eq!(served.get("admin", "groups").await["groups"][0]["name"], "orders");
    assert_eq!(
        served.get("admin", &format!("group?{ORDERS}")).await["status"]["conditions"][0]["reason"],
        "Rolling"
    );
}
