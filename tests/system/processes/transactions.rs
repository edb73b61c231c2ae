//! Map transactions over several partitions, while the leaders of the partitions are killed.

use std::cell::Cell;

use futures::future::join_all;
use synod_client::{Error, ErrorCode, Map, Result};
use synod_effort::by_effort;
use synod_harness::eventually;
use synod_tests::workload::view::PARTITIONS;

use super::cluster::Cluster;

const ACCOUNTS: usize = 3 * PARTITIONS;
const CLIENTS: usize = 4;
const INITIAL_BALANCE: i64 = 1_000;

/// Number of transfers that must be acknowledged between two faults.
const PROGRESS: usize = 10;

/// The accounts, and the progress of all clients.
struct Bank {
    /// The keys of the accounts. Account N is on partition N modulo `PARTITIONS`.
    accounts: Vec<String>,
    acknowledged: Cell<usize>,
    is_closed: Cell<bool>,
}

/// One attempt to move an amount between two accounts.
#[derive(Debug)]
struct Transfer {
    /// A key that the transaction inserts. It exists if and only if the transaction has committed.
    receipt: String,
    from: usize,
    to: usize,
    amount: i64,
}

fn balance(value: &[u8]) -> i64 {
    std::str::from_utf8(value).unwrap().parse().unwrap()
}

/// Fails unless another transfer or a killed leader explains the error.
fn assert_expected(error: &Error) {
    let is_expected = matches!(error.code(), ErrorCode::Conflict | ErrorCode::SessionNotFound);
    assert!(is_expected || error.code().is_retryable(), "{error}");
}

impl Bank {
    async fn open(map: &Map) -> Self {
        let mut accounts = Vec::new();
        for number in 0..ACCOUNTS {
            let mut keys = (0..1_000).map(|suffix| format!("account-{number}-{suffix}"));
            let key = keys.find(|key| map.partition_of(key).get() as usize == number % PARTITIONS).unwrap();
            map.put(&key, INITIAL_BALANCE.to_string()).await.unwrap();
            accounts.push(key);
        }
        Self { accounts, acknowledged: Cell::new(0), is_closed: Cell::new(false) }
    }

    /// Sends transfers between different partitions until the bank is closed. Returns each with its result.
    async fn run_client(&self, client: usize, map: &Map) -> Vec<(Transfer, Result<()>)> {
        let mut attempts = Vec::new();
        while !self.is_closed.get() {
            let round = attempts.len();
            let from = (2 * client + round) % ACCOUNTS;
            let transfer = Transfer {
                receipt: format!("receipt-{client}-{round}"),
                from,
                to: (from + 1 + round % 2) % ACCOUNTS,
                amount: 1 + (round % 7) as i64,
            };
            let result = self.transfer(map, &transfer).await;
            match &result {
                Ok(()) => self.acknowledged.set(self.acknowledged.get() + 1),
                Err(error) => assert_expected(error),
            }
            attempts.push((transfer, result));
            if round % 4 == 3 {
                self.audit(map).await;
            }
        }
        attempts
    }

    async fn transfer(&self, map: &Map, transfer: &Transfer) -> Result<()> {
        let mut transaction = map.transaction().insert(&transfer.receipt, "committed");
        for (account, change) in [(transfer.from, -transfer.amount), (transfer.to, transfer.amount)] {
            let key = &self.accounts[account];
            let current = map.get(key).await?.unwrap();
            let next = balance(&current.value) + change;
            transaction = transaction.put(key, next.to_string()).if_version(current.version);
        }
        transaction.commit().await.map(drop)
    }

    /// Reads all balances in one transaction, and checks their sum.
    async fn audit(&self, map: &Map) -> Vec<i64> {
        let results = eventually("the accounts are read", async || {
            let read = self.accounts.iter().fold(map.transaction(), |read, key| read.get(key));
            read.commit().await.inspect_err(assert_expected)
        })
        .await;
        let balances: Vec<_> =
            results.into_iter().map(|result| balance(&result.previous.unwrap().value)).collect();
        assert_eq!(balances.iter().sum::<i64>(), INITIAL_BALANCE * ACCOUNTS as i64, "{balances:?}");
        balances
    }

    async fn progress(&self) {
        let goal = self.acknowledged.get() + PROGRESS;
        eventually("transfers are acknowledged", async || self.acknowledged.get() >= goal).await;
    }
}

/// Whether a key exists. Overwrites it, which fails if a transaction keeps the key locked.
async fn overwrite(map: &Map, key: &str) -> bool {
    let written = map.put(key, "checked").await;
    written.unwrap_or_else(|error| panic!("cannot write {key:?}: {error}")).previous.is_some()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_between_partitions_stay_atomic_when_leaders_are_killed() {
    let cluster = Cluster::start("").await;
    let clients = join_all((0..CLIENTS).map(|_| cluster.view.client())).await;
    let maps: Vec<_> = clients.iter().map(|(_, group)| group.map("bank")).collect();
    let bank = Bank::open(&maps[0]).await;

    let transfers = join_all(maps.iter().enumerate().map(|(client, map)| bank.run_client(client, map)));
    let kills = async {
        bank.progress().await;
        for partition in 0..by_effort(1, PARTITIONS as u32) {
            cluster.kill(&[cluster.view.leader(partition).await]).await;
            bank.progress().await;
            cluster.view.wait_until_healthy().await;
        }
        bank.is_closed.set(true);
    };
    let (attempts, ()) = tokio::join!(transfers, kills);
    let attempts: Vec<_> = attempts.into_iter().flatten().collect();
    println!("{} of {} transfers acknowledged", bank.acknowledged.get(), attempts.len());

    let (client, group) = cluster.view.client().await;
    let map = group.map("bank");
    let balances = bank.audit(&map).await;
    let mut expected = vec![INITIAL_BALANCE; ACCOUNTS];
    for batch in attempts.chunks(32) {
        let receipts = join_all(batch.iter().map(|(transfer, _)| overwrite(&map, &transfer.receipt))).await;
        for ((transfer, result), has_committed) in batch.iter().zip(receipts) {
            match result {
                Ok(()) => assert!(has_committed, "acknowledged, but lost: {transfer:?}"),
                Err(error) => assert!(!has_committed || error.may_have_happened(), "{transfer:?}: {error}"),
            }
            if has_committed {
                expected[transfer.from] -= transfer.amount;
                expected[transfer.to] += transfer.amount;
            }
        }
    }
    assert_eq!(balances, expected, "the balances must be the result of the committed transfers");
    for key in &bank.accounts {
        assert!(overwrite(&map, key).await, "{key}");
    }
    client.close().await;
    join_all(clients.iter().map(|(client, _)| client.close())).await;
}
