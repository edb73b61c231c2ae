//! The sum of the accounts of several nodes.

use synod_proto::admin::v1::{Account, TopResponse};

#[test]
fn sum_has_the_busiest_of_all_parts_and_then_the_largest() {
    let part = |accounts: &[(&str, f64, u64)]| {
        let applications = accounts.iter().map(|&(name, requests_per_second, stored_bytes)| Account {
            application: name.into(),
            requests_per_second,
            stored_bytes,
            ..Account::default()
        });
        TopResponse { applications: applications.collect(), ..TopResponse::default() }
    };
    let parts = [part(&[("a", 3.0, 1), ("b", 2.0, 0), ("c", 0.0, 5)]), part(&[("b", 2.0, 2), ("c", 0.0, 5)])];
    assert_eq!(TopResponse::sum(parts, 1), part(&[("b", 4.0, 2), ("c", 0.0, 10)]));
}
