//! The Helm chart: its values, its agreement with `config/`, and an operator with the settings and permissions that it renders.

use std::path::Path;
use std::process::Command;

use serde::Deserialize as _;
use serde_json::{Value, json};
use synod_harness::eventually_blocking;

use crate::control_plane::{ControlPlane, program};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const CHART: &str = "charts/synod";

/// The output of a program, or its errors.
fn run(name: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program(name)).current_dir(ROOT).args(arguments).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let errors = text(output.stderr);
    if !output.status.success() {
        return Err(errors);
    }
    // Helm also warns of the permissions of the user's kubeconfig.
    assert!(
        name != "helm" || errors.lines().all(|line| line.contains("Kubernetes configuration file")),
        "{errors}"
    );
    Ok(text(output.stdout))
}

/// Renders a chart with a file of values and further arguments.
fn template(chart: &str, values: &str, arguments: &[&str]) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, values).unwrap();
    let fixed = [
        "template",
        "synod",
        chart,
        "--namespace=synod-system",
        "--kube-version=1.34.0",
        "--set=crds.install=false",
    ];
    run("helm", &[&fixed, &["--values", file.path().to_str().unwrap()][..], arguments].concat())
}

fn objects(manifests: &str) -> Vec<Value> {
    let documents = serde_yaml::Deserializer::from_str(manifests);
    documents.map(|document| Value::deserialize(document).unwrap()).filter(Value::is_object).collect()
}

fn first(manifests: &str, kind: &str) -> Value {
    objects(manifests).into_iter().find(|object| object["kind"] == kind).unwrap()
}

fn operator_pod(manifests: &str) -> Value {
    first(manifests, "Deployment")["spec"]["template"]["spec"].take()
}

#[test]
fn image_takes_numeric_tags_and_digests() {
    let digest = format!("sha256:{}", "ab".repeat(32));
    for (values, set, expected) in [
        ("", "image.tag=20261226", "reg/x:20261226".to_owned()),
        ("image: {tag: 20261226}", "", "reg/x:20261226".to_owned()),
        ("", "image.tag=0", "reg/x:0".to_owned()),
        ("", "image.tag=1.10", "reg/x:1.10".to_owned()),
        ("", "image.tag=1.0.0+7", "reg/x:1.0.0_7".to_owned()),
        ("", &format!("image.digest={digest}"), format!("reg/x@{digest}")),
        ("image: {tag: v1}", &format!("image.digest={digest}"), format!("reg/x:v1@{digest}")),
    ] {
        let pod =
            operator_pod(&template(CHART, values, &["--set=image.repository=reg/x", "--set", set]).unwrap());
        assert_eq!(pod["containers"][0]["image"], expected);
        let of_replicas = json!({"name": "SYNOD_IMAGE", "value": expected});
        assert!(pod["containers"][0]["env"].as_array().unwrap().contains(&of_replicas));
    }
}

#[test]
fn user_ids_can_be_changed_and_removed() {
    for (set, expected) in [
        ("podSecurityContext.runAsUser=null", json!([null, 65532])),
        ("podSecurityContext.runAsUser=1000680000", json!([1_000_680_000, 65532])),
        ("openshift=true", json!([null, null])),
    ] {
        let manifests = template(CHART, "", &["--set", set]).unwrap();
        for pod in [operator_pod(&manifests), first(&manifests, "Pod")["spec"].take()] {
            let context = &pod["securityContext"];
            assert_eq!(json!([context["runAsUser"], context["runAsGroup"]]), expected, "{set}");
            assert_eq!(context["runAsNonRoot"], true);
        }
    }
}

#[test]
fn console_leaves_the_loopback_address_only_for_named_clients() {
    for (values, address, is_exposed) in [
        ("", json!("127.0.0.1:5676"), false),
        ("console: null", json!("127.0.0.1:5676"), false),
        ("console: {clients: [{podSelector: {}}]}", json!("[::]:5676"), true),
        ("console: {enabled: false, clients: [{podSelector: {}}]}", Value::Null, false),
    ] {
        let manifests = template(CHART, values, &[]).unwrap();
        let variables = operator_pod(&manifests)["containers"][0]["env"].take();
        let variable = variables.as_array().unwrap().iter().find(|it| it["name"] == "SYNOD_CONSOLE_LISTEN");
        assert_eq!(variable.map_or(&Value::Null, |it| &it["value"]), &address, "{values}");
        assert_eq!(manifests.contains("name: synod-console"), is_exposed, "{values}");
        let rule = json!({"ports": [{"port": 5676}], "from": [{"podSelector": {}}]});
        let policy = first(&manifests, "NetworkPolicy");
        assert_eq!(policy["spec"]["ingress"].as_array().unwrap().contains(&rule), is_exposed, "{values}");
    }
}

#[test]
fn wrong_value_gets_an_error_that_names_its_field() {
    for (values, field) in [
        ("image: {tag: 1.5}", "image/tag"),
        ("image: {tag: 1234e56}", "image/tag"),
        ("topologySpreadConstraints: [{maxSkew: 1}]", "topologySpreadConstraints/0"),
        ("image: {digest: abc}", "image/digest"),
        ("nameOverride: My_Name", "nameOverride"),
        ("console: {clients: all}", "console/clients"),
        ("metrics: {clients: [{namespace: prometheus}]}", "metrics/clients/0"),
        ("{console: {clients: [{podSelector: {}}]}, access: {enabled: false}}", "console.clients requires"),
        ("clusterDomain: .local", "clusterDomain"),
        ("watchedNamespaces: ['a,b']", "watchedNamespaces"),
        ("podSecurityContext: {runAsUsr: 1}", "runAsUsr"),
        ("commonLabels: {app.kubernetes.io/name: a}", "commonLabels.app.kubernetes.io/name"),
        ("extraEnv: [{name: A, value: 1}]", "extraEnv/0/value"),
        ("extraEnv: [{name: SYNOD_IMAGE, value: a}]", "extraEnv: the variable SYNOD_IMAGE"),
        (
            "{controller: {external: {enabled: true}}, access: {enabled: false}}",
            "controller.external.enabled",
        ),
        (
            "controller: {external: {type: NodePort, sourceRanges: [192.0.2.0/24]}}",
            "controller.external.sourceRanges",
        ),
        (
            "prometheusRule: {enabled: true, overrides: {SlowDisk: {for: 1m}}}",
            "prometheusRule.overrides.SlowDisk",
        ),
        ("prometheusRule: {overrides: {SynodSlowDisk: {for: soon}}}", "SynodSlowDisk/for"),
    ] {
        let error = template(CHART, values, &[]).unwrap_err();
        assert!(error.contains(field), "{values}: {error}");
    }
}

#[test]
fn alerts_can_be_changed_and_disabled() {
    let values = "prometheusRule: {enabled: true, alertLabels: {team: a}, runbookUrl: 'https://wiki.example/synod', \
                  overrides: {SynodNoQuorum: {enabled: false}, SynodNoLeader: {for: 3m}}}";
    let rule = first(&template(CHART, values, &[]).unwrap(), "PrometheusRule");
    let groups = rule["spec"]["groups"].as_array().unwrap();
    let find = |name: &str| {
        groups.iter().flat_map(|group| group["rules"].as_array().unwrap()).find(|rule| rule["alert"] == name)
    };
    assert_eq!(find("SynodNoQuorum"), None);
    let alert = find("SynodNoLeader").unwrap();
    assert_eq!(
        (&alert["for"], &alert["labels"]),
        (&json!("3m"), &json!({"severity": "critical", "team": "a"}))
    );
    assert_eq!(alert["annotations"]["runbook_url"], "https://wiki.example/synod#synodnoleader");
}

#[test]
fn monitors_and_dashboard_take_their_settings() {
    let monitor = "{enabled: true, relabelings: [{targetLabel: a}], metricRelabelings: [{targetLabel: b}]}";
    let values = format!(
        "{{podMonitor: {monitor}, serviceMonitor: {monitor}, dashboard: {{enabled: true, annotations: {{folder: c}}}}}}"
    );
    let manifests = template(CHART, &values, &[]).unwrap();
    for (kind, field) in [("PodMonitor", "podMetricsEndpoints"), ("ServiceMonitor", "endpoints")] {
        let endpoint = &first(&manifests, kind)["spec"][field][0];
        assert_eq!(endpoint["relabelings"], json!([{"targetLabel": "a"}]));
        assert_eq!(endpoint["metricRelabelings"], json!([{"targetLabel": "b"}]));
    }
    assert_eq!(first(&manifests, "ConfigMap")["metadata"]["annotations"], json!({"folder": "c"}));
}

#[test]
fn kustomize_installs_the_same_operator_as_the_chart() {
    for (directory, values) in [("config/default", ""), ("config/openshift", "openshift: true")] {
        let manifests = [run("kubectl", &["kustomize", directory]), template(CHART, values, &[])];
        let [kustomize, chart] = manifests.map(|manifests| {
            let manifests = manifests.unwrap();
            let role =
                objects(&manifests).into_iter().find(|it| it["rules"].to_string().contains("pods/eviction"));
            let mut pod = operator_pod(&manifests);
            let variables = pod["containers"][0]["env"].as_array_mut().unwrap();
            // The chart repeats its default.
            variables.retain(|it| it["name"] != "SYNOD_LOG");
            variables.sort_by_key(|variable| variable["name"].to_string());
            (pod, role.unwrap()["rules"].take(), first(&manifests, "NetworkPolicy")["spec"].take())
        });
        assert_eq!(kustomize, chart, "{directory}");
    }
}

/// `helm upgrade --reuse-values` replaces the defaults of the chart with those of the installed release.
#[test]
fn values_of_the_last_release_give_the_same_objects() {
    let read = |path: &Path| std::fs::read_to_string(path).unwrap();
    let expected = objects(&template(CHART, "", &[]).unwrap());
    let known = read(&synod_tests::interface::last_release().join("chart.txt"));
    let is_known = |path: &str| known.contains(&format!("\n{path}: "));
    let mut values: Value =
        serde_yaml::from_str(&read(&Path::new(ROOT).join(CHART).join("values.yaml"))).unwrap();
    values.as_object_mut().unwrap().retain(|key, value| {
        let fields = value.as_object_mut().into_iter();
        fields.for_each(|fields| fields.retain(|field, _| is_known(&format!(".{key}.{field}"))));
        is_known(&format!(".{key}"))
    });
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path().join("synod");
    assert!(Command::new("cp").current_dir(ROOT).args(["-RL", CHART]).arg(&copy).status().unwrap().success());
    std::fs::write(copy.join("values.yaml"), values.to_string()).unwrap();
    assert_eq!(objects(&template(copy.to_str().unwrap(), "", &[]).unwrap()), expected);
}

#[test]
fn earlier_switch_for_administration_is_accepted_and_has_no_effect() {
    let expected = template(CHART, "", &[]);
    for set in ["--set=access.adminRequiresUpdate=true", "--set=access.adminRequiresUpdate=false"] {
        assert_eq!(template(CHART, "", &[set]), expected);
    }
}

#[test]
fn bug_operator_has_no_permission_for_data_or_administration() {
    let plane = ControlPlane::from_pool();
    let account = "--as=system:serviceaccount:synod-system:synod-operator";
    let permissions = plane.kubectl(&["auth", "can-i", "--list", account]);
    let subresources = permissions.lines().filter_map(|line| line.strip_prefix("partitiongroups.synod.dev/"));
    assert_eq!(Vec::from_iter(subresources.filter_map(|line| line.split(' ').next())), ["status"]);
}

/// The sources that a NetworkPolicy admits to a port. Null admits all.
fn sources(policy: &Value, port: &str) -> Value {
    let rules = policy["spec"]["ingress"].as_array().unwrap().iter();
    let mut rules =
        rules.filter(|rule| rule["ports"].as_array().unwrap().iter().any(|it| it["port"] == port));
    let rule = rules.next().unwrap();
    assert_eq!(rules.next(), None);
    rule["from"].clone()
}

#[test]
fn bug_only_monitoring_reaches_the_metrics_of_operator_and_replicas() {
    let plane = ControlPlane::from_pool();
    let namespaces = |label: &str, value: &str| json!({"namespaceSelector": {"matchLabels": {label: value}}});
    let by_default = json!([
        namespaces("kubernetes.io/metadata.name", "monitoring"),
        namespaces("synod.dev/metrics", "true")
    ]);
    let own = json!([namespaces("team", "observability"), {"ipBlock": {"cidr": "192.0.2.0/24"}}]);
    plane.apply(
        "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: a}\nspec: {partitions: 1}",
    );
    for (values, expected) in [(json!({}), &by_default), (json!({"metrics": {"clients": own}}), &own)] {
        let manifests = template(CHART, &values.to_string(), &[]).unwrap();
        assert_eq!(&sources(&first(&manifests, "NetworkPolicy"), "health"), expected);
        let pod = operator_pod(&manifests);
        let variables = pod["containers"][0]["env"].as_array().unwrap().iter();
        let variables = variables.filter_map(|it| it["name"].as_str().zip(it["value"].as_str()));
        let _operator = plane.start_operator_in(&Vec::from_iter(variables));
        // The console of the operator reads them, too.
        let mut operator = namespaces("kubernetes.io/metadata.name", "synod-system");
        operator["podSelector"] = first(&manifests, "Deployment")["spec"]["selector"].take();
        let expected = json!([expected[0], expected[1], operator]);
        plane.wait("networkpolicy/a-p0", |policy| sources(policy, "metrics") == expected);
    }
}

const VALUES: &str = "
image: {pullSecrets: [regcred, '7'], pullPolicy: Always}
openshift: true
clusterDomain: k8s.example
watchedNamespace: shop
watchedNamespaces: ['2026', shop]
commonLabels: {team: platform}
extraEnv: [{name: SYNOD_CONCURRENCY, value: '4'}]
serviceAccount: {annotations: {a: b}}
topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}]
controller: {external: {enabled: true, sourceRanges: [192.0.2.0/24], dnsNames: [synod.example.com]}}
";

#[test]
fn operator_of_a_packaged_chart_manages_its_namespaces_with_its_settings() {
    let (plane, dir) = (ControlPlane::from_pool(), tempfile::tempdir().unwrap());
    let (version, destination) = ("0.1.0+2179b389", dir.path().to_str().unwrap());
    run(
        "helm",
        &["package", CHART, "--version", version, "--app-version", version, "--destination", destination],
    )
    .unwrap();
    let chart = format!("{destination}/synod-{version}.tgz");
    plane.kubectl(&["--namespace=synod-system", "delete", "-k", &format!("{ROOT}/config/rbac")]);
    for namespace in ["shop", "2026"] {
        plane.kubectl(&["create", "namespace", namespace]);
    }
    let manifests = template(&chart, VALUES, &[]).unwrap();
    plane.apply(&manifests);
    let pod = operator_pod(&manifests);
    let spread = &pod["topologySpreadConstraints"];
    assert_eq!(spread[1]["labelSelector"], spread[0]["labelSelector"]);
    let variables = pod["containers"][0]["env"].as_array().unwrap().iter();
    let variables: Vec<_> =
        variables.filter_map(|it| it["name"].as_str().zip(it["value"].as_str())).collect();
    let _operator = plane.start_operator_in(&variables);

    let group = |namespace: &str| {
        format!(
            "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {{name: a, namespace: '{namespace}'}}\nspec: {{partitions: 1}}"
        )
    };
    let get = |namespace: &str, what: &str| {
        let output = plane.run(&["--namespace", namespace, "get", what, "--output=json"], None);
        serde_json::from_slice::<Value>(&output.stdout).ok()
    };
    ["default", "shop", "2026"].iter().for_each(|namespace| plane.apply(&group(namespace)));
    for namespace in ["shop", "2026"] {
        eventually_blocking("the group has a StatefulSet", || get(namespace, "statefulset/a-p0").is_some());
        let pod = &get(namespace, "statefulset/a-p0").unwrap()["spec"]["template"]["spec"];
        assert_eq!(pod["imagePullSecrets"], json!([{"name": "regcred"}, {"name": "7"}]));
        assert_eq!(pod["containers"][0]["imagePullPolicy"], "Always");
        assert_eq!(
            ["runAsUser", "runAsGroup", "fsGroup"].map(|id| &pod["securityContext"][id]),
            [&Value::Null; 3]
        );
    }
    assert_eq!(get("default", "statefulset/a-p0"), None);
    for (namespace, secret, name) in [
        ("shop", "a-p0-tls", "a.shop.svc.k8s.example"),
        ("synod-system", "synod-controller-tls", "synod-controller.synod-system.svc.k8s.example"),
        ("synod-system", "synod-controller-tls", "synod.example.com"),
    ] {
        let certificate =
            format!("kubectl -n {namespace} get secret {secret} -o 'jsonpath={{.data.tls\\.crt}}'");
        let search = format!("{certificate} | base64 -d | grep -v CERTIFICATE | base64 -d | grep -aq {name}");
        eventually_blocking(name, || plane.shell(&search).is_ok());
    }

    let renamed = template(&chart, VALUES, &["--set=nameOverride=coordination"]).unwrap();
    plane.apply(&renamed);
    assert!(get("synod-system", "deployment/coordination-operator").is_some());
    let account = "--as=system:serviceaccount:synod-system:coordination-operator";
    plane.kubectl(&[account, "--namespace=shop", "get", "partitiongroups"]);
}
