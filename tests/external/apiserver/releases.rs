//! The API server accepts the sample manifests of all releases.

use synod_tests::interface::released_samples;

use crate::control_plane::ControlPlane;

#[test]
fn api_server_accepts_the_sample_manifests_of_the_releases() {
    let plane = ControlPlane::from_pool();
    for samples in released_samples() {
        plane.kubectl(&["apply", "--validate=strict", "--dry-run=server", "-f", samples.to_str().unwrap()]);
    }
}
