//! Tests of the desired Kubernetes objects.

use serde_json::{Value, json};
use synod_api::v1alpha1::manifest::{self, Object};

use super::*;

fn spec(text: &str) -> PartitionGroupSpec {
    let text = format!(
        "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {{name: sample}}\nspec: {text}\n"
    );
    let manifest = manifest::read("test", text.as_bytes()).unwrap().pop().unwrap();
    let Object::PartitionGroup(group) = manifest.object else { panic!("not a group") };
    group.spec
}

fn built(text: &str) -> DesiredObjects {
    let scope = Scope {
        namespace: "shop".into(),
        name: "sample".into(),
        uid: "1234".into(),
        data_of: "1234".into(),
        ..Scope::default()
    };
    let claim =
        serde_json::from_value(json!({"spec": {"resources": {"requests": {"storage": "7Gi"}}}})).unwrap();
    let partitions = [
        SetSize { id: SetId(0), pods: 3, ..Default::default() },
        SetSize { id: SetId(1), pods: 5, claim, ..Default::default() },
    ];
    build(&scope, &spec(text), "operator/image:1", "synod-system", &MetricsClients::default(), &partitions)
}

fn json_of<T: serde::Serialize>(object: &T) -> Value {
    serde_json::to_value(object).unwrap()
}

fn environment(set: &Value) -> BTreeMap<String, String> {
    let variables = set["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    variables.iter().map(|variable| (text(&variable["name"]), text(&variable["value"]))).collect()
}

#[test]
fn build_creates_objects_for_each_partition_and_the_group() {
    let DesiredObjects { account, services, budgets, policies, sets } = built("{partitions: 2}");
    let names = |objects: Vec<Value>| -> Vec<String> {
        objects.iter().map(|object| object["metadata"]["name"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(names(vec![json_of(&account)]), ["sample"]);
    assert_eq!(
        names(services.iter().map(json_of).collect()),
        ["sample", "sample-p0", "sample-p0-peers", "sample-p1", "sample-p1-peers"]
    );
    assert_eq!(names(budgets.iter().map(json_of).collect()), ["sample-p0", "sample-p1"]);
    assert_eq!(names(policies.iter().map(json_of).collect()), ["sample-p0", "sample-p1"]);
    assert_eq!(names(sets.iter().map(json_of).collect()), ["sample-p0", "sample-p1"]);
}

#[test]
fn pods_comply_with_restricted_pod_security() {
    let set = json_of(&built("{partitions: 2}").sets[0]);
    let pod = &set["spec"]["template"]["spec"];
    assert_eq!(pod["securityContext"]["runAsNonRoot"], json!(true));
    assert_eq!(pod["securityContext"]["seccompProfile"], json!({"type": "RuntimeDefault"}));
    assert_eq!(pod["automountServiceAccountToken"], json!(false));
    let container = &pod["containers"][0]["securityContext"];
    assert_eq!(container["allowPrivilegeEscalation"], json!(false));
    assert_eq!(container["readOnlyRootFilesystem"], json!(true));
    assert_eq!(container["capabilities"], json!({"drop": ["ALL"]}));
}

#[test]
fn pods_inherit_from_the_operator_what_their_group_does_not_set() {
    let cluster = crate::kubernetes::ClusterSettings {
        image_pull_policy: Some(synod_api::v1alpha1::PullPolicy::Never),
        image_pull_secrets: vec!["regcred".into()],
        assigns_user_ids: true,
        ..Default::default()
    };
    let scope = Scope {
        namespace: "shop".into(),
        name: "sample".into(),
        uid: "1".into(),
        data_of: "1".into(),
        ..Scope::default()
    };
    let pod = |text: &str| {
        let spec = with_operator_defaults(spec(text), "image", &cluster);
        json_of(&pods::template(&scope, &spec, "image", PartitionId(0)).spec)
    };
    let inherits = pod("{partitions: 1}");
    assert_eq!(inherits["imagePullSecrets"], json!([{"name": "regcred"}]));
    assert_eq!(inherits["containers"][0]["imagePullPolicy"], "Never");
    let without_ids = json!({
        "runAsNonRoot": true, "fsGroupChangePolicy": "OnRootMismatch", "seccompProfile": {"type": "RuntimeDefault"},
    });
    assert_eq!(inherits["securityContext"], without_ids);

    let own = pod(
        "{partitions: 1, pod: {image: own, imagePullSecrets: [{name: own}], securityContext: {runAsUser: 7}}}",
    );
    assert_eq!(own["imagePullSecrets"], json!([{"name": "own"}]));
    assert_eq!(own["containers"][0]["imagePullPolicy"], Value::Null);
    assert_eq!(own["securityContext"], json!({"runAsUser": 7}));
}

#[test]
fn bug_security_context_is_merged_with_the_defaults_that_let_its_pods_start() {
    let cases = [
        (
            "securityContext: {runAsUser: 7, fsGroup: 7}",
            json!({"runAsUser": 7, "fsGroup": 7, "runAsNonRoot": true}),
        ),
        ("securityContext: {}", json!({"runAsNonRoot": true})),
        ("securityContext: {runAsUser: 0}", json!({"runAsUser": 0})),
        ("securityContext: {}, image: own", json!({})),
    ];
    for (pod, mut expected) in cases {
        expected["seccompProfile"] = json!({"type": "RuntimeDefault"});
        expected["fsGroupChangePolicy"] = json!("OnRootMismatch");
        let spec = with_operator_defaults(
            spec(&format!("{{partitions: 2, pod: {{{pod}}}}}")),
            "image",
            &Default::default(),
        );
        assert_eq!(json!(spec.pod)["securityContext"], expected, "{pod}");
    }
}

#[test]
fn load_balancer_keeps_client_addresses_unless_only_some_pods_serve_etcd() {
    for (fields, expected) in [
        ("partitions: 2", "Local"),
        ("partitions: 1, etcd: {}", "Local"),
        ("partitions: 2, etcd: {}", "Cluster"),
    ] {
        let service = json_of(&built(&format!("{{{fields}, service: {{type: LoadBalancer}}}}")).services[0]);
        assert_eq!(service["spec"]["externalTrafficPolicy"], expected, "{fields}");
    }
}

#[test]
fn log_level_keeps_the_audit_log() {
    let set = json_of(&built("{partitions: 2, pod: {logLevel: Warn}}").sets[0]);
    assert_eq!(environment(&set)["SYNOD_LOG"], "warn,synod::audit=info");
}

#[test]
fn replicas_without_separation_only_prefer_other_nodes_and_zones() {
    let set = json_of(&built("{partitions: 2}").sets[1]);
    let pod = &set["spec"]["template"]["spec"];
    let selector = json!({"matchLabels": {"synod.dev/group": "sample", "synod.dev/partition": "1"}});
    let preferred = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"].map(
        |key| json!({"weight": 100, "podAffinityTerm": {"topologyKey": key, "labelSelector": selector}}),
    );
    assert_eq!(
        pod["affinity"],
        json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}})
    );
    assert_eq!(pod["topologySpreadConstraints"], Value::Null);
}

/// The ingress rules of partition 1.
fn ingress(spec: &str) -> Value {
    let policy = json_of(&built(spec).policies[1]);
    let selector = json!({"matchLabels": {"synod.dev/group": "sample", "synod.dev/partition": "1"}});
    assert_eq!(policy["spec"]["podSelector"], selector);
    assert_eq!(policy["spec"]["policyTypes"], json!(["Ingress"]));
    policy["spec"]["ingress"].clone()
}

/// Whether the policy of partition 1 lets a pod in a namespace connect to a port.
fn admits(spec: &str, (namespace, pod): (&str, &BTreeMap<String, String>), port: &str) -> bool {
    let selects = |selector: &Value, labels: &BTreeMap<String, String>| {
        let required = selector["matchLabels"].as_object().into_iter().flatten();
        required.into_iter().all(|(key, value)| labels.get(key).map(String::as_str) == value.as_str())
    };
    let matches = |peer: &Value| {
        let of_namespace =
            peer.get("namespaceSelector").map(|it| selects(it, &labels::of_namespace(namespace)));
        of_namespace.unwrap_or(namespace == "shop") && selects(&peer["podSelector"], pod)
    };
    ingress(spec).as_array().unwrap().iter().any(|rule| {
        rule["ports"].as_array().is_none_or(|ports| ports.iter().any(|it| it["port"] == port))
            && rule["from"].as_array().is_none_or(|peers| peers.iter().any(matches))
    })
}

#[test]
fn bug_network_policy_admits_the_paths_of_the_manual_and_no_others() {
    let (none, operator) = (BTreeMap::new(), labels::of_operator_pods());
    let [own, other] = [1, 0].map(|partition| pod_labels("sample", PartitionId(partition)));
    let billing = "{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: billing}}}";
    let selected = &format!("{{partitions: 2, security: {{clients: [{billing}]}}}}");
    let (default, plain) = ("{partitions: 2}", "{partitions: 2, security: {tls: {type: PlainText}}}");
    for (spec, from, expected) in [
        (default, ("shop", &none), "client admin"),
        (default, ("billing", &none), ""),
        (default, ("billing", &operator), ""),
        (default, ("monitoring", &none), "metrics"),
        (default, ("synod-system", &operator), "client admin metrics"),
        (plain, ("shop", &none), "client"),
        (plain, ("synod-system", &operator), "client admin metrics"),
        (selected, ("billing", &none), "client admin"),
        (selected, ("shop", &none), ""),
        (selected, ("shop", &own), "client peer"),
        (selected, ("shop", &other), "client"),
    ] {
        let open: Vec<_> = ["client", "peer", "admin", "metrics"]
            .into_iter()
            .filter(|port| admits(spec, from, port))
            .collect();
        assert_eq!(open.join(" "), expected, "{spec}, from {from:?}");
    }
}

#[test]
fn network_policy_restricts_each_port_to_its_users() {
    let replicas = json!({
        "podSelector": {"matchLabels": {"synod.dev/group": "sample", "synod.dev/partition": "1"}},
    });
    let operator = json!({
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "synod-system"}},
        "podSelector": {
            "matchLabels": {"app.kubernetes.io/name": "synod", "app.kubernetes.io/component": "operator"},
        },
    });
    let group = json!({"podSelector": {"matchLabels": {"synod.dev/group": "sample"}}});
    let monitoring =
        json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}});
    let labeled = json!({"namespaceSelector": {"matchLabels": {"synod.dev/metrics": "true"}}});
    let tcp = |name: &str| json!([{"port": name, "protocol": "TCP"}]);
    let rules = ingress("{partitions: 2}");
    let expected = json!([
        {"from": [{"podSelector": {}}, group, operator], "ports": tcp("client")},
        {"from": [replicas], "ports": tcp("peer")},
        {"from": [{"podSelector": {}}, operator], "ports": tcp("admin")},
        {"from": [monitoring, labeled, operator], "ports": tcp("metrics")},
    ]);
    assert_eq!(rules, expected);
    let set = json_of(&built("{partitions: 2}").sets[1]);
    let ports = set["spec"]["template"]["spec"]["containers"][0]["ports"].as_array().unwrap();
    let open: Vec<_> = ports.iter().filter_map(|port| port["name"].as_str()).collect();
    assert_eq!(open, ["client", "peer", "admin", "metrics"], "the policy covers all ports");

    let shop = json!({"namespaceSelector": {"matchLabels": {"team": "shop"}}});
    let selected = format!("{{partitions: 2, security: {{clients: [{shop}]}}}}");
    assert_eq!(ingress(&selected)[0]["from"], json!([shop, group, operator]));
    let no_clients = ingress("{partitions: 2, security: {clients: []}}");
    assert_eq!(no_clients[0]["from"], json!([group, operator]));
    assert_eq!(ingress("{partitions: 2, security: {networkPolicy: Disabled}}"), json!([{}]));
}

#[test]
fn name_of_the_keyspace_is_not_expanded() {
    let objects = built("{partitions: 2, etcd: {keyspace: 'a$$b$(SYNOD_POD)'}}");
    let name = objects.sets.iter().find_map(|set| environment(&json_of(set)).remove("SYNOD_ETCD_KEYSPACE"));
    assert_eq!(name.as_deref(), Some("a$$$$b$$(SYNOD_POD)"));
}

#[test]
fn settings_for_etcd_clients_reach_the_replicas() {
    let objects =
        built("{partitions: 1, etcd: {progressIntervalMs: 5000, allowedOrigins: ['http://a', 'http://b']}}");
    let variables = environment(&json_of(&objects.sets[0]));
    assert_eq!(variables["SYNOD_ETCD_PROGRESS_INTERVAL_MS"], "5000");
    assert_eq!(variables["SYNOD_ETCD_ALLOWED_ORIGINS"], "http://a,http://b");
}

#[test]
fn policy_of_the_etcd_port_adds_only_its_own_variables() {
    let variables =
        |etcd: &str| environment(&json_of(&built(&format!("{{partitions: 1, etcd: {{{etcd}}}}}")).sets[0]));
    let unset = variables("");
    assert_eq!(unset.keys().filter(|name| name.starts_with("SYNOD_ETCD_")).count(), 3);
    for (etcd, expected) in [
        ("awaitImport: false, advertiseUrls: []", ""),
        ("access: Certificate", "SYNOD_ETCD_ACCESS=restricted"),
        ("access: Open, plainText: true", "SYNOD_ETCD_ACCESS=open SYNOD_ETCD_PLAIN_TEXT=true"),
        ("tlsSecretName: mine", "SYNOD_ETCD_TLS_DIR=/etc/synod/etcd-tls"),
        ("advertiseUrls: ['http://a:1', 'http://b:2']", "SYNOD_ETCD_ADVERTISE_URLS=http://a:1,http://b:2"),
        ("publicMemberList: true", "SYNOD_ETCD_PUBLIC_MEMBER_LIST=true"),
        ("awaitImport: true", "SYNOD_ETCD_AWAIT_IMPORT=true"),
        ("revisionsByClock: true", "SYNOD_ETCD_REVISIONS_BY_CLOCK=true"),
        ("revisionsByClock: false", "SYNOD_ETCD_REVISIONS_BY_CLOCK=false"),
    ] {
        let added = variables(etcd).into_iter().filter(|(name, value)| unset.get(name) != Some(value));
        assert_eq!(Vec::from_iter(added.map(|(name, value)| format!("{name}={value}"))).join(" "), expected);
    }
}

#[test]
fn only_pods_with_the_etcd_port_mount_its_secret() {
    for tls in ["Operator", "PlainText"] {
        let spec =
            format!("{{partitions: 2, etcd: {{tlsSecretName: mine}}, security: {{tls: {{type: {tls}}}}}}}");
        let has = |list: &Value, item: Value| list.as_array().is_some_and(|all| all.contains(&item));
        for set in &built(&spec).sets {
            let set = json_of(set);
            let pod = &set["spec"]["template"]["spec"];
            let serves = environment(&set).contains_key("SYNOD_ETCD_LISTEN");
            let volume = json!({"name": "etcd-tls", "secret": {"secretName": "mine"}});
            let mount = json!({"name": "etcd-tls", "mountPath": "/etc/synod/etcd-tls", "readOnly": true});
            assert_eq!(has(&pod["volumes"], volume), serves);
            assert_eq!(has(&pod["containers"][0]["volumeMounts"], mount), serves);
        }
    }
}

#[test]
fn replicas_of_the_keyspace_serve_etcd_clients() {
    let spec = "{partitions: 2, etcd: {keyspace: shop, historyHours: 7}}";
    let objects = built(spec);
    let serves = |set: &StatefulSet| {
        let container = &json_of(set)["spec"]["template"]["spec"]["containers"][0];
        let ports = container["ports"].as_array().unwrap();
        let variable = |name: &str| {
            let variables = container["env"].as_array().unwrap();
            variables.iter().find(|it| it["name"] == name).map(|it| it["value"].as_str().unwrap().to_owned())
        };
        assert_eq!(variable("SYNOD_ETCD_KEYSPACE").is_some(), variable("SYNOD_ETCD_LISTEN").is_some());
        let history = variable("SYNOD_ETCD_HISTORY_HOURS");
        assert!(history.is_none_or(|hours| hours == "7"));
        (ports.iter().any(|port| port["name"] == "etcd"), variable("SYNOD_ETCD_KEYSPACE"))
    };
    let mut serving: Vec<_> = objects.sets.iter().map(serves).collect();
    serving.sort();
    assert_eq!(serving, [(false, None), (true, Some("shop".to_owned()))]);
    let has_port = |service: &Service| json_of(service)["spec"]["ports"].to_string().contains("2379");
    let names = objects.services.iter().filter(|it| has_port(it)).map(|it| it.metadata.name.clone().unwrap());
    assert_eq!(names.count(), 2, "the Service of the group, and that of one partition");
    let rules = objects.policies.iter().filter(|policy| json_of(policy).to_string().contains("\"etcd\""));
    assert_eq!(rules.count(), 1);
}

#[test]
fn every_partition_serves_atomix_clients() {
    let objects = built("{partitions: 2, atomix2019: {}}");
    for (partition, set) in objects.sets.iter().enumerate() {
        let container = &json_of(set)["spec"]["template"]["spec"]["containers"][0];
        let variables = container["env"].as_array().unwrap();
        let listen = variables.iter().find(|it| it["name"] == "SYNOD_ATOMIX_2019_LISTEN").unwrap();
        assert_eq!(listen["value"], format!("{partition}=[::]:5677"));
        assert!(container["ports"].to_string().contains("5677"));
    }
    let has_port = |service: &Service| json_of(service)["spec"]["ports"].to_string().contains("5677");
    let names = objects.services.iter().filter(|it| has_port(it)).map(|it| it.metadata.name.clone().unwrap());
    assert_eq!(names.collect::<Vec<_>>(), ["sample-p0", "sample-p1"]);
    let rules =
        objects.policies.iter().filter(|policy| json_of(policy).to_string().contains("\"atomix-2019\""));
    assert_eq!(rules.count(), 2);
}

#[test]
fn stateful_sets_start_pods_in_parallel_and_replace_none() {
    let objects = built("{partitions: 2, storage: {size: 10Gi, whenDeleted: Delete}}");
    let sets: Vec<_> = objects.sets.iter().map(json_of).collect();
    assert_eq!(sets[0]["spec"]["podManagementPolicy"], json!("Parallel"));
    assert_eq!(sets[0]["spec"]["updateStrategy"], json!({"type": "OnDelete"}));
    assert_eq!(sets[0]["spec"]["serviceName"], json!("sample-p0-peers"));
    assert_eq!(sets[0]["spec"]["replicas"], json!(3));
    assert_eq!(
        sets[0]["spec"]["persistentVolumeClaimRetentionPolicy"],
        json!({"whenDeleted": "Retain", "whenScaled": "Retain"})
    );
    let size = |set: &Value| {
        set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"].clone()
    };
    assert_eq!(size(&sets[0]), json!("10Gi"));
    assert_eq!(size(&sets[1]), json!("7Gi"), "an existing StatefulSet keeps its claim template");
}

#[test]
fn disruption_budget_protects_unready_replicas_that_might_be_needed() {
    let scope = Scope {
        namespace: "shop".into(),
        name: "sample".into(),
        uid: "1234".into(),
        data_of: "1234".into(),
        ..Scope::default()
    };
    for (pods, policy) in [(3, "IfHealthyBudget"), (1, "AlwaysAllow")] {
        let partitions = [SetSize { id: SetId(0), pods, ..Default::default() }];
        let objects = build(
            &scope,
            &spec("{partitions: 1}"),
            "image",
            "synod-system",
            &MetricsClients::default(),
            &partitions,
        );
        let budget = json_of(&objects.budgets[0]);
        assert_eq!(budget["spec"]["maxUnavailable"], json!(1));
        assert_eq!(budget["spec"]["unhealthyPodEvictionPolicy"], json!(policy), "{pods} pods");
    }
}

#[test]
fn headless_service_publishes_replicas_that_are_not_ready() {
    let services = built("{partitions: 2}").services;
    let headless = json_of(&services[2]);
    assert_eq!(headless["spec"]["clusterIP"], json!("None"));
    assert_eq!(headless["spec"]["publishNotReadyAddresses"], json!(true));
    let selector = json!({"synod.dev/group": "sample", "synod.dev/partition": "0"});
    assert_eq!(headless["spec"]["selector"], selector);
    assert_eq!(json_of(&services[1])["spec"]["publishNotReadyAddresses"], Value::Null);
}

#[test]
fn replicas_and_services_use_ipv4_and_ipv6() {
    let objects = built("{partitions: 2}");
    for service in objects.services.iter().map(json_of) {
        assert_eq!(service["spec"]["ipFamilyPolicy"], json!("PreferDualStack"), "{service}");
    }
    let environment = environment(&json_of(&objects.sets[0]));
    let listen: Vec<_> = environment.iter().filter(|(name, _)| name.ends_with("_LISTEN")).collect();
    assert_eq!(listen.len(), 4);
    assert!(listen.iter().all(|(_, address)| address.starts_with("[::]:")), "{listen:?}");
}

#[test]
fn restored_group_uses_the_data_of_the_deleted_one() {
    let uid = "0f8fad5b-d9cb-469f-a165-70867728950e";
    let spec = spec(&format!("{{partitions: 2, storage: {{restoreFrom: {uid}}}}}"));
    let metadata =
        ObjectMeta { name: Some("sample".into()), uid: Some("new".into()), ..ObjectMeta::default() };
    let mut group = synod_api::v1alpha1::PartitionGroup::new("", spec.clone());
    group.metadata = metadata;
    let scope = Scope::of(&group);
    let partitions = [SetSize { id: SetId(0), pods: 3, ..Default::default() }];
    let set = json_of(
        &build(&scope, &spec, "image", "synod-system", &MetricsClients::default(), &partitions).sets[0],
    );
    assert_eq!(environment(&set)["SYNOD_DATA_DIR"], format!("/var/lib/synod/{uid}"));
    let annotations = &set["spec"]["volumeClaimTemplates"][0]["metadata"]["annotations"];
    assert_eq!(*annotations, json!({"synod.dev/data-of": uid, "synod.dev/partitions": "2"}));
}

#[test]
fn data_directory_contains_the_uid_of_the_group() {
    let set = json_of(&built("{partitions: 2}").sets[1]);
    let environment = environment(&set);
    assert_eq!(environment["SYNOD_DATA_DIR"], "/var/lib/synod/1234");
    assert_eq!(environment["SYNOD_NODE_NAME"], "shop/$(SYNOD_POD)");
    let others = environment["SYNOD_PARTITION_ADDRESSES"].replace("{partition}", "0");
    assert_eq!(others, "sample-p0.shop.svc:5678,sample-p0-0.sample-p0-peers.shop.svc:5678");
    assert_eq!(environment["SYNOD_PEER_ADDRESS"], "$(SYNOD_POD).sample-p1-peers.shop.svc:5680");
}

#[test]
fn pod_settings_of_the_spec_extend_the_template() {
    let objects = built(
        "{partitions: 2, protocol: {type: Raft, raft: {heartbeatMs: 50, electionTimeoutMs: 700, snapshotLogBytes: 2097152, \
         logTailBytes: 9}}, pod: {image: mine:2, labels: {team: shop}, env: [{name: TZ, value: UTC}], nodeSelector: {disk: fast}, serviceAccountName: other}}",
    );
    assert!(objects.account.is_none(), "the pods use another ServiceAccount");
    let set = json_of(&objects.sets[0]);
    let template = &set["spec"]["template"];
    assert_eq!(template["metadata"]["labels"]["team"], json!("shop"));
    assert_eq!(template["metadata"]["labels"]["synod.dev/group"], json!("sample"));
    assert_eq!(template["spec"]["containers"][0]["image"], json!("mine:2"));
    assert_eq!(template["spec"]["nodeSelector"], json!({"disk": "fast"}));
    assert_eq!(template["spec"]["serviceAccountName"], json!("other"));
    let environment = environment(&set);
    for (name, value) in [
        ("TZ", "UTC"),
        ("SYNOD_HEARTBEAT_MS", "50"),
        ("SYNOD_ELECTION_TIMEOUT_MS", "700"),
        ("SYNOD_SNAPSHOT_LOG_BYTES", "2097152"),
        ("SYNOD_LOG_TAIL_BYTES", "9"),
    ] {
        assert_eq!(environment[name], value);
    }
    let plain = json_of(&built("{partitions: 2}").sets[0]);
    assert_eq!(plain["spec"]["template"]["spec"]["containers"][0]["image"], json!("operator/image:1"));
}

#[test]
fn pod_template_contains_all_other_pod_settings_of_the_spec() {
    let settings = json!({
        "affinity": {
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "rack"}]},
        },
        "imagePullSecrets": [{"name": "registry"}],
        "priorityClassName": "important",
        "securityContext": {"runAsUser": 1000},
        "tolerations": [{"key": "dedicated", "operator": "Exists"}],
    });
    let (annotations, resources) = (json!({"team": "shop"}), json!({"requests": {"memory": "1Gi"}}));
    let mut pod = settings.clone();
    (pod["annotations"], pod["resources"]) = (annotations.clone(), resources.clone());
    let set = json_of(&built(&format!("{{partitions: 2, pod: {pod}}}")).sets[0]);
    let template = &set["spec"]["template"];
    let mut template = template.clone();
    let anti_affinity = template["spec"]["affinity"]["podAntiAffinity"].as_object_mut().unwrap();
    anti_affinity
        .remove("preferredDuringSchedulingIgnoredDuringExecution")
        .expect("the operator adds its own");
    for (name, value) in settings.as_object().unwrap() {
        assert_eq!(template["spec"][name], *value, "{name}");
    }
    assert_eq!(template["metadata"]["annotations"], annotations);
    assert_eq!(template["spec"]["containers"][0]["resources"], resources);
}

#[test]
fn storage_class_access_and_audit_of_the_spec_apply_to_replicas() {
    let spec = "{partitions: 2, storage: {storageClassName: fast}, security: {access: Open, audit: Writes}}";
    let set = json_of(&built(spec).sets[0]);
    assert_eq!(set["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"], json!("fast"));
    let variables = environment(&set);
    assert_eq!((&*variables["SYNOD_CLIENT_ACCESS"], &*variables["SYNOD_AUDIT"]), ("open", "writes"));

    let default = json_of(&built("{partitions: 2}").sets[0]);
    assert_eq!(default["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"], Value::Null);
    let variables = environment(&default);
    assert!(!variables.contains_key("SYNOD_CLIENT_ACCESS") && !variables.contains_key("SYNOD_AUDIT"));
}

#[test]
fn pods_mount_the_certificate_of_their_partition_and_no_ca_key() {
    let set = json_of(&built("{partitions: 2}").sets[1]);
    let pod = &set["spec"]["template"]["spec"];
    assert_eq!(pod["volumes"], json!([{"name": "tls", "secret": {"secretName": "sample-p1-tls"}}]));
    let mount = json!({"name": "tls", "mountPath": "/etc/synod/tls", "readOnly": true});
    assert_eq!(pod["containers"][0]["volumeMounts"][1], mount);
    assert_eq!(environment(&set)["SYNOD_TLS_DIR"], "/etc/synod/tls");

    let provided = "{partitions: 2, security: {tls: {type: Secret, secretName: mine}}}";
    let set = json_of(&built(provided).sets[0]);
    let volumes = &set["spec"]["template"]["spec"]["volumes"];
    assert_eq!(
        volumes[0]["secret"]["secretName"],
        json!("sample-p0-tls"),
        "valid certificates are copied from the Secret of the user"
    );

    let plain = json_of(&built("{partitions: 2, security: {tls: {type: PlainText}}}").sets[0]);
    let pod = &plain["spec"]["template"]["spec"];
    assert_eq!(pod["volumes"], Value::Null);
    assert_eq!(pod["containers"][0]["volumeMounts"].as_array().unwrap().len(), 1);
    assert!(!environment(&plain).contains_key("SYNOD_TLS_DIR"));
}

#[test]
fn protocol_and_its_options_apply_to_replicas() {
    let options = "{heartbeatMs: 20, electionTimeoutMs: 300, snapshotLogBytes: 2000000, logTailBytes: 7}";
    for (protocol, field) in [("Log", "log"), ("Paxos", "paxos")] {
        let spec = format!("{{partitions: 2, protocol: {{type: {protocol}, {field}: {options}}}}}");
        let set = json_of(&built(&spec).sets[0]);
        let variables = environment(&set);
        let names =
            ["PROTOCOL", "HEARTBEAT_MS", "ELECTION_TIMEOUT_MS", "SNAPSHOT_LOG_BYTES", "LOG_TAIL_BYTES"];
        let values = names.map(|name| variables[&format!("SYNOD_{name}")].as_str());
        assert_eq!(values, [field, "20", "300", "2000000", "7"]);
        let claim = &set["spec"]["volumeClaimTemplates"][0];
        assert_eq!(claim["metadata"]["annotations"][labels::PROTOCOL], protocol);
    }
}

#[test]
fn volume_claims_record_the_accept_quorum() {
    let set = json_of(&built("{partitions: 2, protocol: {type: Paxos, acceptQuorum: 2}}").sets[0]);
    assert_eq!(set["spec"]["volumeClaimTemplates"][0]["metadata"]["annotations"][labels::ACCEPT_QUORUM], "2");
}

#[test]
fn claim_template_without_annotations_gets_none_because_it_is_immutable() {
    let scope = Scope {
        namespace: "shop".into(),
        name: "sample".into(),
        uid: "1234".into(),
        data_of: "1234".into(),
        ..Scope::default()
    };
    let partitions = [SetSize {
        id: SetId(0),
        pods: 3,
        claim: Some(PersistentVolumeClaim::default()),
        ..SetSize::default()
    }];
    let set = json_of(
        &build(
            &scope,
            &spec("{partitions: 1}"),
            "image",
            "synod-system",
            &MetricsClients::default(),
            &partitions,
        )
        .sets[0],
    );
    assert_eq!(set["spec"]["volumeClaimTemplates"][0]["metadata"].get("annotations"), None);
}

#[test]
fn partitions_of_a_set_keep_their_services_and_share_its_other_objects() {
    let scope = Scope {
        namespace: "shop".into(),
        name: "sample".into(),
        uid: "1234".into(),
        data_of: "1234".into(),
        ..Scope::default()
    };
    let with_sets = |sets, allows_evictions| {
        let (mut desired, mut spec) = (built("{partitions: 2}"), spec("{partitions: 2}"));
        spec.sets = Some(sets);
        let serving = [0, 1].map(|id| (PartitionId(id), SetId(0))).into();
        let shared = Shared { serving, allows_evictions: [(SetId(0), allows_evictions)].into() };
        share(&mut desired, &scope, &spec, &shared);
        desired
    };
    let (desired, moving) = (with_sets(1, true), with_sets(2, false));
    let of_second: Vec<_> = desired
        .services
        .iter()
        .map(json_of)
        .filter(|it| it["metadata"]["labels"][labels::PARTITION] == "1")
        .collect();
    let [service] = &of_second[..] else { panic!("{of_second:?}") };
    assert_eq!(service["metadata"]["name"], "sample-p1");
    assert_eq!(service["spec"]["selector"][labels::PARTITION], "0");
    let unavailable = |it: &DesiredObjects| {
        Vec::from_iter(it.budgets.iter().map(|it| json_of(it)["spec"]["maxUnavailable"].clone()))
    };
    assert_eq!((unavailable(&desired), unavailable(&moving)), (vec![json!(1)], vec![json!(0)]));
    assert_eq!(desired.sets[0].spec, moving.sets[0].spec, "another number of sets restarts no pod");
    assert_eq!(environment(&json_of(&desired.sets[0]))["SYNOD_IN_SET"], "true");
}

/// A pod whose template changes restarts. Each line has a spec, and the templates that release `f33d055c` builds for it.
#[test]
fn pod_templates_are_those_of_the_last_release() {
    for line in include_str!("last_release_templates.jsonl").lines() {
        let (text, recorded): (String, Value) = serde_json::from_str(line).unwrap();
        let sets = built(&text).sets;
        let mut templates = json!(Vec::from_iter(sets.iter().map(|set| &set.spec.template)));
        // The one exception: a node without TLS needs this variable, and a node of the release ignores it.
        let plain_text = json!({"name": "SYNOD_PLAIN_TEXT", "value": "true"});
        for template in templates.as_array_mut().unwrap() {
            let variables = template["spec"]["containers"][0]["env"].as_array_mut().unwrap();
            assert_eq!(variables.contains(&plain_text), text.contains("type: PlainText"), "{text}");
            variables.retain(|variable| *variable != plain_text);
        }
        assert_eq!(templates, recorded, "{text}");
    }
}
