//! Compares the pods of jobs with what Kubernetes and the worker need.

use super::*;

fn settings(template: Value) -> PodSettings {
    PodSettings {
        image: "orc:1".to_owned(),
        default_image: "debian:13".to_owned(),
        template,
        addresses: "https://orc:7420".to_owned(),
        labels: vec![abilities::GPU.pair()],
        env: vec![("PROXY".to_owned(), "hidden-proxy".to_owned())],
        ..PodSettings::default()
    }
}

fn built(mut job: Value, template: Value) -> Result<Parts, String> {
    job["taskId"] = "task_1".into();
    build("claim-1", &serde_json::from_value(job).unwrap(), &settings(template))
}

fn spec(job: Value, template: Value) -> Value {
    built(job, template).unwrap().pod["spec"].take()
}

fn each<'a>(list: &'a Value, field: &str) -> Vec<&'a Value> {
    list.as_array().unwrap().iter().map(|item| &item[field]).collect()
}

#[test]
fn each_distinct_setting_gets_one_container_with_its_resources() {
    let containers = json!([
        { "image": "node", "memory": 1024, "cpus": 0.5, "pull": true, "gpus": "2" },
        { "image": "node" }, { "image": "node" }, { "image": "debian:13" },
    ]);
    let defaults = json!({ "requests": { "cpu": "2", "memory": "1Gi" } });
    let template = json!({ "spec": { "containers": [{ "name": "step", "resources": defaults }] } });
    let spec = spec(json!({ "containers": containers, "hasPlainScript": true }), template);
    assert_eq!(each(&spec["containers"], "image"), ["orc:1", "node", "node", "debian:13", "node"]);
    assert_eq!(each(&spec["containers"], "imagePullPolicy")[1..3], ["Always", "IfNotPresent"]);
    let puller = ["name", "imagePullPolicy", "resources"].map(|field| &spec["containers"][4][field]);
    assert_eq!(puller, [&json!("puller-script-1"), &json!("Always"), &defaults]);
    let own = json!({
        "requests": { "cpu": "500m", "memory": "1024" },
        "limits": { "cpu": "500m", "memory": "1024", "nvidia.com/gpu": "2" },
    });
    assert_eq!(each(&spec["containers"], "resources")[1..3], [&own, &defaults]);
}

#[test]
fn a_container_requests_a_little_of_each_resource_that_it_does_not_name() {
    let job = json!({ "hasPlainScript": true, "services": { "db": { "image": "db" } } });
    let small = json!({ "requests": { "cpu": "10m", "memory": "32Mi" } });
    assert_eq!(each(&spec(job.clone(), Value::Null)["containers"], "resources")[1..], [&small, &small]);
    let step = json!({ "name": "step", "resources": { "limits": { "memory": "1Gi" } } });
    let spec = spec(job, json!({ "spec": { "containers": [step] } }));
    assert_eq!(spec["containers"][1]["resources"]["requests"], json!({ "cpu": "10m" }));
}

#[test]
fn a_fork_does_not_get_the_cloud_identity_of_its_pool() {
    let template = json!({
        "metadata": {
            "labels": { "azure.workload.identity/use": "true", "team": "a" },
            "annotations": { "iam.amazonaws.com/role": "identity" },
        },
        "spec": { "serviceAccountName": "identity", "serviceAccount": "identity" },
    });
    for (is_confined, count) in [(false, 4), (true, 0)] {
        let pod = built(json!({ "isConfined": is_confined }), template.clone()).unwrap().pod;
        assert_eq!(pod.to_string().matches("identity").count(), count, "{pod}");
        assert_eq!(pod["metadata"]["labels"]["team"], "a");
    }
}

#[test]
fn only_the_worker_gets_the_token_and_the_whole_volume() {
    let db = json!({ "image": "db", "env": { "PASSWORD": "hidden-password" }, "ready": "ping hidden-ready" });
    let job = json!({ "credential": "hidden-token", "hasPlainScript": true, "services": { "db": db } });
    let Parts { pod, secret } = built(job, Value::Null).unwrap();
    assert!(!pod.to_string().contains("hidden"), "{pod}");
    let secrets_of = |index: usize| {
        let env = pod["spec"]["containers"][index]["env"].as_array().into_iter().flatten();
        let keys = env.filter_map(|variable| variable["valueFrom"]["secretKeyRef"]["key"].as_str());
        Vec::from_iter(keys.map(|key| secret[key].as_str()))
    };
    assert!(secrets_of(0).contains(&"hidden-token"));
    assert_eq!((secrets_of(1), secrets_of(2)), (vec![], vec!["hidden-password", "ping hidden-ready"]));
    for mounts in &each(&pod["spec"]["containers"], "volumeMounts")[1..] {
        for mount in mounts.as_array().unwrap().iter().filter(|mount| mount["name"] == JOB_VOLUME) {
            let source = mount["subPath"].as_str().unwrap();
            assert_eq!(mount["readOnly"], source == "bin" || source.starts_with("sockets/"), "{mount}");
        }
    }
    assert_eq!(pod["spec"]["automountServiceAccountToken"], false);
}

#[test]
fn a_service_keeps_its_text_and_the_entry_point_of_its_image() {
    for (service, command, args) in [
        (json!({}), Value::Null, json!([])),
        (json!({ "command": ["$(HOME)", "$$", 1] }), Value::Null, json!(["$$(HOME)", "$$$$", "1"])),
        (json!({ "entrypoint": ["$(A)"], "command": ["b"] }), json!(["$$(A)"]), json!(["b"])),
        (json!({ "entrypoint": [], "command": ["b"] }), json!(["b"]), Value::Null),
    ] {
        let mut job = json!({ "services": { "db": service } });
        job["services"]["db"]["image"] = "db".into();
        let container = &spec(job, Value::Null)["containers"][1];
        assert_eq!((&container["command"], &container["args"]), (&command, &args));
    }
}

#[test]
fn a_needed_service_starts_first_and_is_awaited_for_a_limited_time() {
    let services = json!({
        "App": { "image": "app", "needs": ["z_db", "omitted"] },
        "z_db": { "image": "db", "port": 5432, "readyTimeout": 9000 },
    });
    let template = json!({ "spec": { "terminationGracePeriodSeconds": 120 } });
    let spec = spec(json!({ "services": services, "hasPlainScript": true }), template);
    assert_eq!(each(&spec["containers"], "image"), ["orc:1", "debian:13", "db", "orc:1", "app"]);
    let [db, app] = [2, 4].map(|index| &spec["containers"][index]["lifecycle"]);
    assert_eq!(
        db["postStart"]["exec"]["command"],
        json!([launcher(), "mark", "/run/orc/marks", socket(), "9", "5432"])
    );
    assert_eq!(app["postStart"]["exec"]["command"], json!([launcher(), "mark", "/run/orc/marks"]));
    assert_eq!(spec["hostAliases"], json!([{ "ip": "127.0.0.1", "hostnames": ["app"] }]));
    assert_eq!(app["preStop"]["exec"]["command"], json!([launcher(), "wait", socket()]));
    assert_eq!(spec["containers"][0]["args"][2], "--drain-timeout=100000ms");
}

#[test]
fn needed_services_that_wait_for_each_other_start_together() {
    let services = json!({
        "a": { "image": "a", "needs": ["b", "c"] }, "b": { "image": "b" }, "c": { "image": "c" },
        "d": { "image": "d", "needs": ["b", "c", "e"] }, "e": { "image": "e" }, "f": { "image": "f" },
        "g": { "image": "g", "needs": ["a", "b", "c", "e"] }, "h": { "image": "h", "needs": ["a", "b", "c", "e"] },
    });
    let spec = spec(json!({ "services": services }), Value::Null);
    let order = spec["containers"].as_array().unwrap()[1..].iter().map(|container| {
        let hook = container["lifecycle"]["postStart"]["exec"]["command"].as_array().unwrap();
        match hook[1] == "hold" {
            true => {
                Vec::from_iter(hook[2..].iter().map(text)).join("+").replace("/run/orc/marks/service-", "")
            }
            false => text(&container["image"]),
        }
    });
    assert_eq!(Vec::from_iter(order).join(" "), "b c e f 2+3 a 5 d 1 g h");
}

#[test]
fn a_user_is_a_number_or_root() {
    let context = |user: Value| {
        spec(json!({ "containers": [{ "image": "a", "user": user }] }), Value::Null)["containers"][1]
            ["securityContext"]
            .take()
    };
    let (plain, with_group, root) = (context(json!(1000)), context(json!("7:8")), context(json!("root")));
    assert_eq!((&plain["runAsUser"], &plain["capabilities"]["drop"]), (&json!(1000), &json!(["ALL"])));
    assert_eq!([&with_group["runAsUser"], &with_group["runAsGroup"]], [7, 8]);
    assert_eq!((&root["runAsUser"], &root["runAsNonRoot"]), (&json!(0), &json!(false)));
}

#[test]
fn the_worker_and_all_scripts_except_those_of_root_have_one_user() {
    let of_step = |uid: u32| json!({ "spec": { "containers": [{ "name": "step", "securityContext": { "runAsUser": uid } }] } });
    let unset = json!({ "spec": { "securityContext": { "runAsUser": null, "runAsGroup": null } } });
    // The init container, the worker, the named users, and a script without an image.
    for (users, template, expected) in [
        (vec!["root"], Value::Null, "10001:10001 10001:10001 0:0 10001:10001"),
        (vec!["root", "7", "7:8"], Value::Null, "7:8 7:8 0:0 7:8 7:8 7:8"),
        (vec![], of_step(5), "5:10001 5:10001 5:10001"),
        (vec!["7"], of_step(5), "7:10001 7:10001 7:10001 7:10001"),
        (vec!["7"], of_step(0), "7:10001 7:10001 7:10001 0:"),
        (vec![], unset, ": : :"),
    ] {
        let containers = Vec::from_iter(users.iter().map(|user| json!({ "image": "a", "user": user })));
        let spec = spec(json!({ "containers": containers, "hasPlainScript": true }), template);
        let contexts =
            ["initContainers", "containers"].map(|list| each(&spec[list], "securityContext")).concat();
        let ids =
            contexts.iter().map(|one| format!("{}:{}", text(&one["runAsUser"]), text(&one["runAsGroup"])));
        assert_eq!(Vec::from_iter(ids).join(" "), expected);
    }
}

#[test]
fn a_server_whose_file_may_bind_low_ports_can_start() {
    let spec =
        spec(json!({ "hasPlainScript": true, "services": { "web": { "image": "web" } } }), Value::Null);
    let added = [0, 1, 2].map(|index| &spec["containers"][index]["securityContext"]["capabilities"]["add"]);
    assert_eq!(added, [&Value::Null, &json!(["NET_BIND_SERVICE"]), &json!(["NET_BIND_SERVICE"])]);
}

#[test]
fn root_can_install_packages_with_file_capabilities_except_in_a_fork() {
    for is_confined in [false, true] {
        let job = json!({ "containers": [{ "image": "a", "user": "root" }], "isConfined": is_confined });
        let added =
            spec(job, Value::Null)["containers"][1]["securityContext"]["capabilities"]["add"].to_string();
        assert_eq!(["CHOWN", "SETFCAP"].map(|name| added.contains(name)), [true, !is_confined], "{added}");
    }
}

#[test]
fn a_job_that_fits_no_pod_is_refused_with_the_reason() {
    let service = |fields: Value| {
        let mut service = json!({ "image": "a" });
        merge(&mut service, &fields);
        service
    };
    let many = Vec::from_iter((0..65).map(|tag| json!({ "image": format!("a:{tag}") })));
    let on_port = service(json!({ "port": 80 }));
    for (job, expected) in [
        (json!({ "services": { "a": on_port, "b": on_port } }), "a and b both have the port 80"),
        (json!({ "services": { "a": service(json!({ "needs": ["a"] })) } }), "cycle"),
        (json!({ "services": { "a": service(json!({ "entrypoint": [] })) } }), "add a `command`"),
        (json!({ "services": { "a": service(json!({ "env": { "A=": 1 } })) } }), "cannot name a variable"),
        (json!({ "services": { "a": service(json!({ "env": { "A": "\0" } })) } }), "zero byte"),
        (json!({ "services": { "a": service(json!({ "ready": "x".repeat(1 << 17) })) } }), "120 KiB"),
        (json!({ "containers": [{ "image": "a", "user": "node" }] }), "not `node`"),
        (json!({ "containers": [{ "image": "a", "user": "1:-1" }] }), "not `1:-1`"),
        (json!({ "containers": [{ "image": "a", "user": 7 }, { "image": "a", "user": 8 }] }), "both 7 and 8"),
        (json!({ "containers": [{ "image": "a", "gpus": "all" }] }), "not `all`"),
        (json!({ "containers": [{ "image": "a", "gpus": "1" }], "isConfined": true }), "closed to forks"),
        (json!({ "containers": many }), "need 65 containers"),
        (json!({ "containers": [{ "image": "" }] }), "not the name of an image"),
    ] {
        let error = built(job, Value::Null).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_template_adds_to_the_pod_and_can_remove_a_default() {
    let template = json!({ "metadata": { "labels": { "team": "a" } }, "spec": {
        "securityContext": { "seccompProfile": null, "runAsUser": 5 },
        "volumes": [{ "name": JOB_VOLUME, "emptyDir": { "sizeLimit": "9Gi" } }],
        "initContainers": null,
        "containers": [{ "name": "worker", "resources": { "limits": { "cpu": "1" } } }, { "name": "proxy" }],
    } });
    let pod = built(json!({}), template).unwrap().pod;
    let spec = &pod["spec"];
    assert_eq!(pod["metadata"]["labels"]["team"], "a");
    assert_eq!(each(&spec["containers"], "name"), ["worker", "proxy"]);
    assert_eq!(each(&spec["volumes"], "name"), [SHARED_MEMORY_VOLUME, JOB_VOLUME]);
    assert_eq!(spec["initContainers"][0]["resources"], json!({ "limits": { "cpu": "1" } }));
    let context = json!({ "runAsNonRoot": true, "runAsUser": 5, "runAsGroup": USER, "fsGroup": USER });
    assert_eq!(spec["securityContext"], context);
}

#[test]
fn a_pod_records_the_revision_of_its_template() {
    let template = json!({ "metadata": { "annotations": null } });
    let pod = built(json!({}), template.clone()).unwrap().pod;
    assert_eq!(pod["metadata"]["annotations"][REVISION_ANNOTATION], settings(template.clone()).revision());
    assert_ne!(settings(template).revision(), settings(Value::Null).revision());
}

#[test]
fn a_variable_that_differs_in_each_pod_is_kept_out_of_the_key_of_caches() {
    let env = json!([
        { "name": "IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } },
        { "name": "URL", "value": "http://$(IP)" },
        { "name": "MODE", "value": "ci" },
    ]);
    let parts =
        built(json!({}), json!({ "spec": { "containers": [{ "name": "step", "env": env }] } })).unwrap();
    let plan: Plan = serde_json::from_str(&parts.secret["plan"]).unwrap();
    assert_eq!(plan.filled_variables, ["IP", "URL"]);
}

#[test]
fn a_variable_of_a_webhook_is_kept_out_of_the_key_of_later_caches() {
    let step = json!({ "name": "step", "env": [{ "name": "MODE", "value": "ci" }] });
    let mut settings = settings(json!({ "spec": { "containers": [step] } }));
    let job: ClaimedJob =
        serde_json::from_value(json!({ "taskId": "task_1", "hasPlainScript": true })).unwrap();
    let mut pod = build("claim-1", &job, &settings).unwrap().pod;
    merge(&mut pod["spec"]["containers"][1], &json!({ "env": [{ "name": "TRACE_ID", "value": "4711" }] }));
    settings.note_injected_variables(&pod);
    let plan: Plan =
        serde_json::from_str(&build("claim-2", &job, &settings).unwrap().secret["plan"]).unwrap();
    assert_eq!(plan.filled_variables, ["TRACE_ID"]);
}

#[test]
fn a_fork_gets_no_variable_or_token_of_the_template() {
    let step = json!({ "name": "step", "env": [{ "name": "KEY" }], "envFrom": [{}] });
    let template = json!({ "spec": { "automountServiceAccountToken": true, "containers": [step] } });
    for is_confined in [false, true] {
        let spec = spec(json!({ "hasPlainScript": true, "isConfined": is_confined }), template.clone());
        let script = &spec["containers"][1];
        let given = [
            script["env"].is_array(),
            script["envFrom"].is_array(),
            spec["automountServiceAccountToken"] == true,
        ];
        assert_eq!(given, [!is_confined; 3]);
    }
}

#[test]
fn a_template_that_would_break_the_pod_is_refused() {
    for (spec, expected) in [
        (json!({ "shareProcessNamespace": true }), "worker's token"),
        (json!({ "hostPID": true }), "hostPID"),
        (json!({ "hostNetwork": true }), "other jobs"),
        (json!({ "restartPolicy": "Never" }), "OnFailure"),
        (json!({ "terminationGracePeriodSeconds": 0 }), "from 1"),
        (json!({ "containers": {} }), "list of objects"),
        (json!({ "containers": [{ "name": "worker", "args": [] }] }), "`args`"),
        (json!({ "containers": [{ "name": "step", "image": "a" }] }), "--default-image"),
        (json!([]), "must be an object"),
    ] {
        let error = check(&settings(json!({ "spec": spec }))).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(check(&settings(json!({ "spec": null }))), Ok(()));
}

#[test]
fn a_mistake_in_a_template_stops_the_bridge_at_its_start_and_fails_no_job() {
    let mounting = |path: &str| {
        let step = json!({ "name": "step", "volumeMounts": [{ "name": "own", "mountPath": path }] });
        json!({ "spec": { "containers": [step] } })
    };
    for (template, expected) in [
        (json!({ "metadata": { "labels": ["team=a"] } }), "in `labels`"),
        (json!({ "metadata": { "annotations": "a" } }), "in `annotations`"),
        (mounting("/dev/shm"), "name your volume `orc-shm`"),
        (mounting("/tmp"), "name your volume `orc-job`"),
    ] {
        let error = check(&settings(template)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(check(&settings(mounting("/cache"))), Ok(()));
}
