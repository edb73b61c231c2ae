//! How long clients wait when the leader is killed or paused.
//!
//! Each client sends one request after another without a timeout, and repeats it after an error. Its wait is the longest time
//! between two successes. The clients of etcd's API use a follower, so they keep their connection.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use synod_client::Client;
use synod_client::resolver::FixedResolver;
use synod_proto::etcd::etcdserverpb::kv_client::KvClient;
use synod_proto::etcd::etcdserverpb::{PutRequest, RangeRequest};
use tokio::time::{sleep, sleep_until, timeout};

use crate::servers::{GROUP, NAMESPACE, Servers};

/// The names of the waits in milliseconds, and where they are in a result.
pub(crate) const WAITS: [(&str, &str); 3] =
    [("etcd put, ms", "/waitsMs/put"), ("etcd get, ms", "/waitsMs/get"), ("own put, ms", "/waitsMs/ownPut")];

/// How long the clients run before the fault, and after it at least.
const CALM: Duration = Duration::from_secs(1);

/// The delay after each request.
const PAUSE: Duration = Duration::from_millis(5);

const TIMEOUT: Duration = Duration::from_secs(60);

/// Sends a signal to the leader, and returns the waits.
pub(crate) fn measure(servers: &Servers, signal: Signal) -> anyhow::Result<Value> {
    let leader = servers.leader_number()?;
    let pid = Pid::from_raw(servers.pids()[leader].try_into()?).context("the leader has no process")?;
    let follower = format!("http://{}", servers.endpoints()[usize::from(leader == 0)]);
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut writer = KvClient::connect(follower).await?;
        let mut reader = writer.clone();
        let fault_at = Instant::now() + CALM;
        let put = PutRequest { key: "key".into(), ..Default::default() };
        let put = longest_wait(fault_at, async || writer.put(put.clone()).await.is_ok());
        let get = RangeRequest { key: "key".into(), ..Default::default() };
        let get = longest_wait(fault_at, async || reader.range(get.clone()).await.is_ok());
        let own = async {
            if !servers.system.is_synod() {
                return anyhow::Ok(None);
            }
            let resolver = FixedResolver::new(NAMESPACE, GROUP, 1, servers.client_endpoints())?;
            let client = Client::builder().namespace(NAMESPACE).resolver(resolver).build().await?;
            let map = client.group(GROUP).await?.map("failover");
            Ok(Some(longest_wait(fault_at, async || map.put("key", "").await.is_ok()).await))
        };
        let fault = async {
            sleep_until(fault_at.into()).await;
            kill_process(pid, signal)
        };
        let all = timeout(TIMEOUT, async { tokio::join!(put, get, own, fault) });
        let (put, get, own, fault) = all.await.context("a client has not recovered")?;
        fault?;
        Ok(json!({"waitsMs": {"put": put, "get": get, "ownPut": own?.unwrap_or(put)}}))
    })
}

/// In milliseconds.
async fn longest_wait(fault_at: Instant, mut request: impl AsyncFnMut() -> bool) -> u64 {
    let (mut last, mut longest) = (fault_at, Duration::ZERO);
    while last < fault_at + CALM {
        if request().await {
            longest = longest.max(last.elapsed());
            last = Instant::now().max(fault_at);
        }
        sleep(PAUSE).await;
    }
    longest.as_millis() as u64
}
