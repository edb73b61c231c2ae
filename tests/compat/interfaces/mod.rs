//! Compares commands, output, exit codes, capacities, resources, chart values and metrics with those of the releases.
//! Each directory here describes one release.
//!
//! `.ci/compat` compares the wire formats and the Rust API, and records a release. The suite `apiserver` compares the
//! metrics of the operator, because only an active operator has all of them. The suite `docs` runs the commands in
//! `manual/` of each release.

mod capacities;
mod commands;
mod examples;
mod group;
mod metrics;
mod output;
mod samples;
mod schemas;

use synod_tests::interface::Interface;

#[test]
fn comparison_reports_removals_and_restrictions_but_no_additions() {
    let release = Interface::parse("gone\nkind: value=a value=b\nsize: maximum=9 minimum=2 requires=unit\n");
    let extended = "gone\nkind: value=a value=b value=c\nnew: requires=x\nsize: maximum=10 minimum=1\n";
    assert!(Interface::parse(extended).differences(&release).is_empty());
    let reduced = Interface::parse("kind: maxLength=1 requires=x value=a\nsize: maximum=8 minimum=3\n");
    assert_eq!(
        Vec::from_iter(reduced.differences(&release)),
        [
            "`gone` is gone",
            "`kind` has lost `value=b`",
            "`kind` has the new restriction `maxLength=1`",
            "`kind` has the new restriction `requires=x`",
            "`size` has the new restriction `maximum=8`",
            "`size` has the new restriction `minimum=3`",
        ]
    );
}
