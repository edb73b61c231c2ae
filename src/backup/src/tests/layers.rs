//! The order of the modules.

use super::*;

const LAYERS: [&str; 7] = ["time", "location", "format", "store", "read", "write", "portable"];

#[test]
fn module_uses_only_earlier_layers() {
    for (height, layer) in LAYERS.iter().enumerate() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(layer);
        for file in if path.is_dir() { files_in(&path) } else { vec![path.with_extension("rs")] } {
            for path in std::fs::read_to_string(&file).unwrap().split("crate::").skip(1) {
                let used = path.split([':', ';']).next().unwrap();
                assert!(LAYERS[..=height].contains(&used), "{} uses {used}", file.display());
            }
        }
    }
}
