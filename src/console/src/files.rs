//! The files of the pages, inside the binary.

macro_rules! files {
    ($($name:literal),+ $(,)?) => {
        [$(($name, include_str!(concat!("../web/", $name)))),+]
    };
}

const FILES: &[(&str, &str)] = &files![
    "api.js",
    "backup.js",
    "changes.js",
    "charts.js",
    "collections.js",
    "conditions.js",
    "console.css",
    "coordination.js",
    "deliveries.js",
    "dom.js",
    "folders.js",
    "format.js",
    "group.js",
    "groups.js",
    "icon.svg",
    "index.html",
    "job.js",
    "load.js",
    "main.js",
    "missing.js",
    "outcomes.js",
    "page.js",
    "partitions.js",
    "primitive.js",
    "primitives.js",
    "queues.js",
    "sets.js",
    "since.js",
    "streams.js",
    "ttls.js",
    "values.js",
];

/// The media type and the content of the file at a path.
pub(crate) fn get(path: &str) -> Option<(&'static str, &'static str)> {
    let wanted = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let (name, text) = FILES.iter().find(|(name, _)| *name == wanted)?;
    let kind = match name.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some((kind, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_has_every_file_of_the_pages() {
        let on_disk = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/web")).unwrap();
        let mut on_disk: Vec<_> = on_disk.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
        on_disk.sort();
        assert_eq!(on_disk, FILES.iter().map(|(name, _)| *name).collect::<Vec<_>>());
    }
}
