//! The admission policy of Primitives. It is installed with their definition, so no method of installation omits it.

use crate::client_policy::DATA;

/// Name of the file in `crds/`.
pub(crate) const FILE: &str = "primitives-policy.yaml";

/// The options that remove data, each with the value, in CEL, with which it removes none.
const REMOVALS: [(&str, &str); 15] = [
    ("counter.defaultTtlMs", "0"),
    ("hash.eviction", "null"),
    ("indexedMap.defaultTtlMs", "0"),
    ("keyspace.maxAgeMs", "0"),
    ("list.defaultTtlMs", "0"),
    ("map.eviction", "null"),
    ("multiMap.defaultTtlMs", "0"),
    ("objects.defaultTtlMs", "0"),
    ("queue.defaultTtlMs", "0"),
    ("set.defaultTtlMs", "0"),
    ("stream.maxAgeMs", "0"),
    ("stream.maxBytes", "0"),
    ("stream.maxMessages", "0"),
    ("stream.maxMessagesPerSubject", "0"),
    ("stream.retention", "'Limits'"),
];

/// The policy and its binding, in YAML.
pub(crate) fn render() -> String {
    let removals = REMOVALS.map(|(path, harmless)| {
        let field = path.replace('.', ".?");
        format!("      + (variables.spec.?{field}.orValue({harmless}) != {harmless} ? ['{path}'] : [])")
    });
    include_str!("primitive_policy.yaml").replace("EACH_REMOVAL", &removals.join("\n")).replace("DATA", DATA)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Options that only reject writes, that cannot change after the first one, or that remove data only with a limit.
    const HARMLESS: &str = "capacity compression decayPercent depth discardOld duplicateWindowMs errorsPerMillion history k limit \
                            maxConsumers maxDeliveries maxLen maxMessageBytes precision rejectNew subjects width";

    #[test]
    fn each_option_either_removes_data_or_is_known_to_be_harmless() {
        let definitions = serde_yaml::to_value(synod_api::crds()).unwrap();
        let mut definitions = definitions.as_sequence().unwrap().iter();
        let definition =
            definitions.find(|definition| definition["spec"]["names"]["kind"] == "Primitive").unwrap();
        let spec = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
        let mut removals = Vec::new();
        for (kind, schema) in spec["properties"].as_mapping().unwrap() {
            for option in schema["properties"].as_mapping().into_iter().flat_map(|options| options.keys()) {
                let option = option.as_str().unwrap();
                if !HARMLESS.split(' ').any(|harmless| harmless == option) {
                    removals.push(format!("{}.{option}", kind.as_str().unwrap()));
                }
            }
        }
        removals.sort();
        assert_eq!(removals, REMOVALS.map(|(path, _)| path));
    }
}
