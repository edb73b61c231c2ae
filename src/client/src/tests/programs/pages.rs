//! Caches pages that take long to render.

use bytes::Bytes;
use futures::StreamExt as _;
use synod_client::map::{Change, Eviction, Options, Policy};
use synod_client::{Client, Map, Result};
use synod_harness::soon;

/// Returns a page, and whether it was rendered now.
async fn page(cache: &Map, path: &str) -> Result<(Bytes, bool)> {
    if let Some(page) = cache.get(path).await? {
        return Ok((page.value, false));
    }
    let page = Bytes::from(format!("<h1>{path}</h1>"));
    cache.put(path, page.clone()).await?;
    Ok((page, true))
}

#[tokio::test]
async fn full_cache_evicts_the_page_that_was_not_read_for_the_longest_time() {
    let client = Client::embedded().await.unwrap();
    let cache = client.default_group().await.unwrap().map("pages");
    let eviction =
        Eviction { max_entries: Some(3), policy: Policy::LeastRecentlyUsed, ..Eviction::default() };
    cache.configure(Options { eviction: Some(eviction) }).await.unwrap();
    let mut changes = cache.events().await.unwrap();
    let mut evicted = async || {
        loop {
            let change = changes.next().await.unwrap().unwrap().change;
            if let Change::Removed { key, evicted: true, .. } = change {
                return key;
            }
        }
    };
    for (path, is_new) in [("/a", true), ("/b", true), ("/c", true), ("/a", false), ("/d", true)] {
        assert_eq!(page(&cache, path).await.unwrap().1, is_new, "{path}");
    }
    assert_eq!(soon("an eviction", evicted()).await, "/b");
    assert!(!page(&cache, "/a").await.unwrap().1);
    assert_eq!(page(&cache, "/b").await.unwrap(), (Bytes::from("<h1>/b</h1>"), true), "rendered again");
    assert_eq!(soon("an eviction", evicted()).await, "/c");
    let stats = cache.stats().await.unwrap();
    assert_eq!((stats.entries, stats.hits, stats.misses, stats.evictions), (3, 2, 5, 2));
}
