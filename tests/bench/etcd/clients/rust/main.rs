//! The crate `etcd-client` as a program for `tests/system/etcd/histories.rs`. Checks its other features first.

use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, Error, EventType, LockOptions, Txn, TxnOp, WatchOptions};

async fn check(client: &mut Client, name: &str) -> Result<(), Error> {
    assert_eq!(client.member_list().await?.members().len(), 3);
    let mut watch = client.watch(format!("{name}/"), Some(WatchOptions::new().with_prefix())).await?;
    assert!(watch.message().await?.unwrap().created());
    let lease = client.lease_grant(600, None).await?.id();
    let lock = client.lock(name, Some(LockOptions::new().with_lease(lease))).await?;
    assert_eq!(watch.message().await?.unwrap().events()[0].kv().unwrap().key(), lock.key());
    client.lease_revoke(lease).await?;
    assert_eq!(watch.message().await?.unwrap().events()[0].event_type(), EventType::Delete);
    Ok(())
}

async fn call(client: &mut Client, line: &str) -> Result<String, Error> {
    let words: Vec<_> = line.split(' ').collect();
    match words[..] {
        ["get", key] => Ok(client.get(key, None).await?.kvs()[0].value_str()?.to_owned()),
        ["put", key, value] => client.put(key, value, None).await.map(|_| "ok".to_owned()),
        ["swap", key, expected, value] => {
            let txn = Txn::new().when([Compare::value(key, CompareOp::Equal, expected)]);
            Ok(client.txn(txn.and_then([TxnOp::put(key, value, None)])).await?.succeeded().to_string())
        }
        _ => panic!("invalid request: {line}"),
    }
}

#[tokio::main]
async fn main() {
    let address = std::env::args().nth(1).unwrap();
    let mut client = Client::connect([&address], None).await.unwrap();
    check(&mut client, &format!("rust-{address}")).await.unwrap();
    for line in std::io::stdin().lines().map(Result::unwrap) {
        match tokio::time::timeout(Duration::from_secs(5), call(&mut client, &line)).await {
            Ok(Ok(response)) => println!("{response}"),
            _ => println!("error"),
        }
    }
}
