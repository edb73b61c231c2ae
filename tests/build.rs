//! Sets `cfg(short_effort)`, so that a test that cannot be shortened is reported as ignored.

fn main() {
    println!("cargo::rerun-if-env-changed=SYNOD_TEST_EFFORT");
    println!("cargo::rustc-check-cfg=cfg(short_effort)");
    if !synod_effort::is_full() {
        println!("cargo::rustc-cfg=short_effort");
    }
}
