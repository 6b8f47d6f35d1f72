//! The command and the environment variables with which a runtime starts.

use super::runtime_api;
use breakwater_lambda_contract::{Invocation, Language, Runtime, Setup};
use std::collections::BTreeMap;

/// The file that starts a language's runtime client: its path in the environment, and its content.
pub const BOOTSTRAPS: [(Language, &str, &str); 2] = [
    (Language::Python, PYTHON_BOOTSTRAP, include_str!("../../guest/functions/bootstrap.py")),
    (Language::Nodejs, NODEJS_BOOTSTRAP, include_str!("../../guest/functions/bootstrap.cjs")),
];
const PYTHON_BOOTSTRAP: &str = "/var/runtime/bootstrap.py";
const NODEJS_BOOTSTRAP: &str = "/var/runtime/bootstrap.cjs";

/// It is empty for a function that brings its own bootstrap.
pub fn command(runtime: Runtime, setup: &Setup) -> Vec<String> {
    let interpreter = match runtime.language {
        Language::Python => vec![format!("/var/lang/bin/{}", runtime.name), PYTHON_BOOTSTRAP.to_owned()],
        // Node.js would size its heap by the machine's memory.
        Language::Nodejs => vec![
            "/var/lang/bin/node".to_owned(),
            "--expose-gc".to_owned(),
            format!("--max-semi-space-size={}", setup.memory_mib / 20),
            format!("--max-old-space-size={}", setup.memory_mib - setup.memory_mib / 10),
            NODEJS_BOOTSTRAP.to_owned(),
        ],
        Language::Provided => return Vec::new(),
    };
    let wrapper = setup.variables.iter().find(|(name, value)| name == "AWS_LAMBDA_EXEC_WRAPPER" && !value.is_empty());
    wrapper.map(|(_, path)| path.clone()).into_iter().chain(interpreter).collect()
}

/// The user's variables replace the defaults and those of the `network`, but none that AWS reserves.
pub fn variables(
    runtime: Runtime,
    uses_system: bool,
    setup: &Setup,
    invocation: &Invocation,
    log_stream: &str,
    network: Vec<(String, String)>,
) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    let mut set = |name: &str, value: &str| drop(all.insert(name.to_owned(), value.to_owned()));
    set("LANG", "C.UTF-8");
    set("TZ", ":UTC");
    set("PATH", "/var/lang/bin:/usr/local/bin:/usr/bin/:/bin:/opt/bin");
    // A downloaded interpreter finds its libraries by itself. The system's come first, as at AWS, so no layer replaces them.
    let system = format!("/usr/lib/{}-linux-gnu:/usr/lib64:", std::env::consts::ARCH);
    set("LD_LIBRARY_PATH", &format!("{}/var/task:/var/task/lib:/opt/lib", if uses_system { &system } else { "" }));
    set("AWS_XRAY_CONTEXT_MISSING", "LOG_ERROR");
    match runtime.language {
        Language::Python => set("PYTHONPATH", "/var/runtime"),
        Language::Nodejs => {
            let major = runtime.version.split('.').next().unwrap_or_default();
            let layers = format!("/opt/nodejs/node{major}/node_modules:/opt/nodejs/node_modules");
            set("NODE_PATH", &format!("{layers}:/var/runtime/node_modules:/var/runtime:/var/task"));
        }
        Language::Provided => {}
    }
    network.iter().chain(&setup.variables).for_each(|(name, value)| set(name, value));

    if runtime.language != Language::Provided {
        set("AWS_EXECUTION_ENV", &format!("AWS_Lambda_{}", runtime.name));
    }
    set("_HANDLER", &setup.handler);
    set("LAMBDA_TASK_ROOT", "/var/task");
    set("LAMBDA_RUNTIME_DIR", "/var/runtime");
    set("AWS_REGION", &setup.region);
    set("AWS_DEFAULT_REGION", &setup.region);
    set("AWS_ACCESS_KEY_ID", &setup.credentials.access_key_id);
    set("AWS_SECRET_ACCESS_KEY", &setup.credentials.secret);
    set("AWS_SESSION_TOKEN", &setup.credentials.token);
    set("AWS_LAMBDA_RUNTIME_API", runtime_api::ADDRESS);
    set("AWS_LAMBDA_INITIALIZATION_TYPE", "on-demand");
    set("AWS_LAMBDA_FUNCTION_NAME", &invocation.function);
    set("AWS_LAMBDA_FUNCTION_VERSION", &invocation.version);
    set("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", &setup.memory_mib.to_string());
    let default_group = format!("/aws/lambda/{}", invocation.function);
    set("AWS_LAMBDA_LOG_GROUP_NAME", setup.logging.as_ref().map_or(&default_group, |logging| &logging.group));
    set("AWS_LAMBDA_LOG_STREAM_NAME", log_stream);
    if let Some(json) = setup.logging.as_ref().and_then(|logging| logging.json.as_ref()) {
        set("AWS_LAMBDA_LOG_FORMAT", "JSON");
        set("AWS_LAMBDA_LOG_LEVEL", &json.application_level);
    }
    all
}
