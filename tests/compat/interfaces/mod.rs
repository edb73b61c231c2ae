//! Compares the capacities, the fields of the resources and the values of the chart with those of the last release, and runs
//! the sample manifests of all releases. Each directory here belongs to one release.
//!
//! `.ci/compat` compares the wire formats, and records a release. The suite `docs` runs the commands in `manual/`.

mod capacities;
mod group;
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
