//! The packages of each runtime.

use breakwater_lambda_contract::{Language, Runtime};

/// The packages of `@aws-sdk`: the clients of the region's services, and the libraries that go with them. The CDK's
/// `Provider` imports the client of Step Functions even if it doesn't call that.
const JAVASCRIPT_SDK: &str = "client-application-auto-scaling client-auto-scaling client-cloudformation client-cloudtrail \
    client-cloudwatch client-cloudwatch-events client-cloudwatch-logs client-config-service client-dax client-dynamodb \
    client-dynamodb-streams client-ec2 client-elastic-beanstalk client-elastic-load-balancing-v2 client-elasticache \
    client-eventbridge client-fis client-iam client-inspector2 client-kms client-lambda client-rds \
    client-resource-groups-tagging-api client-s3 client-s3-control client-scheduler client-secrets-manager client-sns \
    client-sqs client-ssm client-sts credential-providers lib-dynamodb lib-storage rds-signer s3-presigned-post \
    s3-request-presigner client-acm client-elastic-load-balancing client-route-53 client-sfn";

pub struct Recipe {
    pub conda_packages: Vec<String>,
    /// It adds AWS's runtime client and SDK to the interpreter.
    pub script: &'static str,
    /// The same for the system's interpreter.
    pub system_script: &'static str,
    pub arguments: Vec<String>,
}

impl Recipe {
    /// Returns None if the function brings its own runtime.
    pub fn of(runtime: Runtime) -> Option<Recipe> {
        match runtime.language {
            Language::Python => Some(python(runtime)),
            Language::Nodejs => Some(nodejs(runtime)),
            Language::Provided => None,
        }
    }
}

fn python(runtime: Runtime) -> Recipe {
    let (client, sdk) = match runtime.name {
        "python3.9" => ("4.0.4", "1.42.97"),
        _ => ("4.2.3", "1.45.11"),
    };
    // conda-forge also has builds without the global interpreter lock, which can't load ordinary wheels.
    let abi = runtime.name.replace("python3.", "cp3");
    Recipe {
        conda_packages: vec![format!("python=={}", runtime.version), format!("python_abi=*=*_{abi}"), "pip".to_owned()],
        script: include_str!("../../../guest/functions/python.sh"),
        system_script: include_str!("../../../guest/functions/system-python.sh"),
        arguments: vec![format!("awslambdaric=={client}"), format!("boto3=={sdk}"), format!("botocore=={sdk}")],
    }
}

fn nodejs(runtime: Runtime) -> Recipe {
    // Version 4 of the client refuses handlers with callbacks, as AWS does from Node.js 24 on.
    // The SDK's packages have no common version. A date pins them, and their dependencies too.
    let (client, date) = match runtime.name {
        "nodejs18.x" => ("3.3.0", "2026-01-13"),
        "nodejs20.x" | "nodejs22.x" => ("3.3.0", "2026-12-01"),
        _ => ("4.0.2", "2026-12-01"),
    };
    let mut arguments = vec![format!("aws-lambda-ric@{client}"), format!("--before={date}")];
    arguments.extend(JAVASCRIPT_SDK.split_whitespace().map(|name| format!("@aws-sdk/{name}")));
    Recipe {
        conda_packages: vec![format!("nodejs=={}", runtime.version)],
        script: include_str!("../../../guest/functions/nodejs.sh"),
        system_script: concat!(
            include_str!("../../../guest/functions/system-nodejs.sh"),
            include_str!("../../../guest/functions/nodejs.sh")
        ),
        arguments,
    }
}
