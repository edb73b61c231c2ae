//! Counts, names and bounds of the accounts.

use prost::Message as _;
use synod_effort::by_effort;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Description};
use synod_proto::session::v1::{Propose, request};
use synod_types::{Error, PrimitiveKind};

use super::ledger::APPLICATIONS_MAX;
use super::table::ROWS_MAX;
use super::*;
use crate::telemetry::metrics::Metrics;

fn at(ms: u64) -> Monotonic {
    Monotonic::default() + Duration::from_millis(ms)
}

fn accounts() -> (Metrics, Accounts) {
    let metrics = Metrics::new("node", "version");
    let accounts = Accounts::new(metrics.ledger.clone(), ("g".to_owned(), 0), at(0));
    (metrics, accounts)
}

fn increment(application: &str) -> Command {
    let kind = PrimitiveKind::Counter;
    Command {
        primitive: PrimitiveId::of(application, kind, "hits").get(),
        first_use: Some(Create {
            application: application.into(),
            kind: kind.number(),
            name: "hits".into(),
            options: None,
        }),
        operation: Some(Operation::CounterIncrement(Default::default())),
        ..Command::default()
    }
}

fn send(accounts: &mut Accounts, tag: Tag, program: &str, command: &Command) {
    let propose = Propose { command: command.encode_to_vec().into(), ..Propose::default() };
    let request = Request { tag, body: Some(request::Body::Propose(propose)) };
    accounts.received((1, &Origin::new(None, None, Some(program.into()))), &request, at(0), |_| None);
}

#[test]
fn application_has_its_requests_rejections_and_waiting_time_and_its_rates_end() {
    let (metrics, mut accounts) = accounts();
    for (tag, code) in [(1, ErrorCode::ResourceExhausted), (2, ErrorCode::Conflict)] {
        send(&mut accounts, tag, "web", &increment("a\"}"));
        accounts.answered((1, tag), Some(&reply::Body::Error(Error::new(code, "").into())), at(250));
    }
    let rates = |accounts: &mut Accounts, ms| {
        accounts.publish(at(ms));
        let report = metrics.ledger.0.lock()[&accounts.key].clone();
        report.tables.clients.first(1)[0].rates(report.span).map(|it| (it.program, it.requests_per_second))
    };
    assert_eq!(rates(&mut accounts, 5_000), Some(("web".to_owned(), 0.4)));
    assert_eq!(rates(&mut accounts, 10_000), None);
    assert_eq!(
        accounts.names_of(PrimitiveId(increment("a\"}").primitive)).map(|it| it.application.as_str()),
        Some("a\"}")
    );
    let page = metrics.page();
    for (name, value) in [("requests", "2"), ("rejections", "1"), ("waiting_seconds", "0.5")] {
        let line = format!(
            r#"synod_application_{name}_total{{group="g",partition="0",application="a\"}}"}} {value}"#
        );
        assert!(page.lines().any(|it| it == line), "{line}\n{page}");
    }
    drop(accounts);
    assert!(!metrics.page().contains("synod_application_requests_total{"));
}

#[test]
fn names_that_are_invalid_or_of_another_primitive_get_no_account() {
    let (_, mut accounts) = accounts();
    send(&mut accounts, 1, "", &increment("line\nbreak"));
    send(&mut accounts, 2, "", &increment(&"a".repeat(256)));
    send(&mut accounts, 3, "", &Command { primitive: 7, ..increment("blog") });
    let rows = accounts.tables.applications.first(9);
    assert_eq!(
        Vec::from_iter(rows.iter().map(|it| (it.name.application.as_str(), it.total.requests))),
        [("", 3)]
    );
}

#[test]
fn many_names_take_bounded_memory_and_series_and_do_not_hide_a_busy_one() {
    let (metrics, mut accounts) = accounts();
    let names = by_effort(20_000, 1_000_000);
    for number in 0..names {
        send(&mut accounts, number, &number.to_string(), &increment(&number.to_string()));
        if number >= names / 2 && number % 100 == 0 {
            send(&mut accounts, number, "late", &increment("busy"));
        }
    }
    assert!(accounts.pending.len() <= PENDING_MAX);
    let Tables { applications, primitives, clients, .. } = &accounts.tables;
    for table in [applications, primitives, clients] {
        assert!(table.rows().count() <= ROWS_MAX);
        let busiest = table.first(1)[0];
        assert_eq!(busiest.name.application, "busy");
        assert!(busiest.total.requests >= names / 200 - 10, "{busiest:?}");
    }
    accounts.publish(at(60_000));
    assert!(accounts.pending.is_empty());
    assert_eq!(metrics.page().matches("synod_application_requests_total{").count(), APPLICATIONS_MAX);
}

#[test]
fn sizes_keep_the_largest_of_many_applications() {
    let primitives = (0..10_000_u64).map(|number| {
        let application = (number / 2).to_string();
        (
            Description { application, name: number.to_string(), ..Description::default() },
            number / 2 * 7 % 5_000,
        )
    });
    let sizes = Sizes::of(primitives);
    assert!(
        sizes
            .applications
            .iter()
            .map(|it| it.stored_bytes)
            .eq((0..5_000).rev().map(|it| 2 * it).take(ROWS_MAX))
    );
    assert_eq!((sizes.primitives.len(), sizes.primitives[1].stored_bytes), (ROWS_MAX, 4_999));
}
