//! Recorders, channels, rules, remediations and conformance packs.

use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::json::{camel_case, pascal_case};
use breakwater_descriptions::stack::{
    Calls, Deletion, Drift, DynWork, Lifecycle, Naming, Pending, Properties, Reaction, Rules, StackType, Step,
    full_definition,
};
use breakwater_descriptions::{
    ArnForm, Facet, Find, Listing, NOT_AT_AWS, NameInArn, ResourceType, ServiceDescription, Tagging, query,
};
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&RECORDER, &CHANNEL, &RULE, &REMEDIATION, &PACK],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("config", "AWS Config")
};

const BASE: ResourceType = ResourceType::of_service("config", "config");

fn recorder(properties: &Properties) -> Option<Step> {
    let request = camel_case(properties.clone().into());
    Some(("PutConfigurationRecorder", json!({"ConfigurationRecorder": request})))
}

const RECORDER: ResourceType = ResourceType {
    name: "AWS::Config::ConfigurationRecorder",
    arn: Some(ArnForm { name: NameInArn::First, has_id: false, ..ArnForm::new("configuration-recorder") }),
    find: Some(Find::new("DescribeConfigurationRecorders", "", |id| json!({"ConfigurationRecorderNames": [id]}))),
    listing: Some(Listing {
        id: "/Name",
        arn: "/Arn",
        columns: &[("Role", "/RoleARN")],
        ..Listing::new(
            "Recorders",
            query("config", "DescribeConfigurationRecorders", "/ConfigurationRecorders/*").map(pascal_case),
        )
    }),
    tagging: Some(
        Tagging::new(|_, recorder| json!({"ResourceArn": recorder["Arn"]})).read_by("ListTagsForResource", "/Tags/*"),
    ),
    stack: Some(&RECORDER_STACK),
    config: Some(&RECORDER_ITEM),
    ..BASE
};

const RECORDER_STACK: StackType = StackType {
    naming: Some(Naming { property: "Name", chars_max: 256, is_lowercase: false }),
    calls: Calls {
        create: recorder,
        update: |update| Vec::from_iter(recorder(&full_definition(update, "Name"))),
        delete: |id, _, _| vec![("DeleteConfigurationRecorder", json!({"ConfigurationRecorderName": id}))],
        ..Calls::NONE
    },
    attributes: |_, response| json!({"ResourceARN": response["ConfigurationRecorders"][0]["arn"]}),
    rules: Rules {
        defaults: |_| {
            json!({"RecordingGroup": {"AllSupported": true}, "RecordingGroup/IncludeGlobalResourceTypes": false,
                "RecordingMode": {"RecordingFrequency": "CONTINUOUS"}})
        },
        is_untagged: true,
        unordered: &["RecordingGroup/ExclusionByResourceTypes/ResourceTypes", "RecordingGroup/ResourceTypes"],
        ignored: &["StartedOnCreate"],
        ..Rules::NONE
    },
    deletion: Deletion {
        // The channel can't be deleted while the recorder is running.
        is_first: true,
        ..Deletion::DEFAULT
    },
    drift: Drift {
        converted: |target| pascal_case(target.description["ConfigurationRecorders"][0].clone()),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

const RECORDER_ITEM: ConfigType = ConfigType {
    keeps_spelling: true,
    complete: |draft| {
        draft.copy("", &[("Name", "Id")]);
        draft.fill("/RecordingGroup", &json!({"ResourceTypes": [], "ExclusionByResourceTypes": {"ResourceTypes": []}}));
        draft.fill("/RecordingMode", &json!({"RecordingModeOverrides": []}));
    },
    ..ConfigType::DEFAULT
};

fn channel(properties: &Properties) -> Option<Step> {
    let request = camel_case(properties.clone().into());
    Some(("PutDeliveryChannel", json!({"DeliveryChannel": request})))
}

const CHANNEL: ResourceType = ResourceType {
    name: "AWS::Config::DeliveryChannel",
    find: Some(Find::new("DescribeDeliveryChannels", "", |id| json!({"DeliveryChannelNames": [id]}))),
    listing: Some(Listing {
        id: "/name",
        columns: &[("Bucket", "/s3BucketName"), ("Topic", "/snsTopicARN")],
        ..Listing::new("Delivery channels", query("config", "DescribeDeliveryChannels", "/DeliveryChannels/*"))
    }),
    stack: Some(&CHANNEL_STACK),
    ..BASE
};

const CHANNEL_STACK: StackType = StackType {
    naming: Some(Naming { property: "Name", chars_max: 256, is_lowercase: false }),
    calls: Calls {
        create: channel,
        update: |update| Vec::from_iter(channel(&full_definition(update, "Name"))),
        delete: |id, _, _| vec![("DeleteDeliveryChannel", json!({"DeliveryChannelName": id}))],
        // Few templates declare that the channel depends on the policies that allow its deliveries.
        on_error: |_, e| if e.code == "InsufficientDeliveryPolicyException" { Reaction::Retry } else { Reaction::Fail },
        ..Calls::NONE
    },
    lifecycle: &Channel,
    drift: Drift {
        converted: |target| pascal_case(target.description["DeliveryChannels"][0].clone()),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

/// Parameters are an object in a template, and a JSON string in a request.
fn rule(properties: &Properties) -> Option<Step> {
    let mut request = properties.clone();
    if let Some(parameters) = request.get("InputParameters").filter(|parameters| parameters.is_object()) {
        let text = parameters.to_string();
        request.insert("InputParameters".to_owned(), text.into());
    }
    Some(("PutConfigRule", json!({"ConfigRule": request})))
}

const RULE: ResourceType = ResourceType {
    name: "AWS::Config::ConfigRule",
    arn: Some(ArnForm { has_id: false, ..ArnForm::new("config-rule") }),
    find: Some(Find::new("DescribeConfigRules", "/ConfigRules/0", |id| json!({"ConfigRuleNames": [id]}))),
    listing: Some(Listing {
        id: "/ConfigRuleName",
        arn: "/ConfigRuleArn",
        columns: &[("Source", "/Source/SourceIdentifier"), ("State", "/ConfigRuleState")],
        ..Listing::new("Rules", query("config", "DescribeConfigRules", "/ConfigRules/*"))
    }),
    tagging: Some(
        Tagging::new(|_, rule| json!({"ResourceArn": rule["ConfigRuleArn"]})).read_by("ListTagsForResource", "/Tags/*"),
    ),
    stack: Some(&RULE_STACK),
    ..BASE
};

const RULE_STACK: StackType = StackType {
    naming: Some(Naming { property: "ConfigRuleName", chars_max: 128, is_lowercase: false }),
    calls: Calls {
        create: rule,
        update: |update| Vec::from_iter(rule(&full_definition(update, "ConfigRuleName"))),
        delete: |id, _, _| vec![("DeleteConfigRule", json!({"ConfigRuleName": id}))],
        ..Calls::NONE
    },
    attributes: |_, rule| json!({"Arn": rule["ConfigRuleArn"], "ConfigRuleId": rule["ConfigRuleId"]}),
    rules: Rules {
        defaults: |_| json!({"EvaluationModes": [{"Mode": "DETECTIVE"}]}),
        is_untagged: true,
        unordered: &["Scope/ComplianceResourceTypes"],
        ignored: &["Compliance"],
        ..Rules::NONE
    },
    drift: Drift { optional: &["Description", "InputParameters", "MaximumExecutionFrequency"], ..Drift::DEFAULT },
    ..StackType::DEFAULT
};

fn remediation(properties: Properties) -> Step {
    ("PutRemediationConfigurations", json!({"RemediationConfigurations": [properties]}))
}

const REMEDIATION: ResourceType = ResourceType {
    name: "AWS::Config::RemediationConfiguration",
    arn: Some(ArnForm { name: NameInArn::First, ..ArnForm::new("remediation-configuration") }),
    find: Some(Find::new(
        "DescribeRemediationConfigurations",
        "/RemediationConfigurations/0",
        |id| json!({"ConfigRuleNames": [id]}),
    )),
    listing: Some(Listing {
        parent: Some(&RULE),
        id: "/ConfigRuleName",
        arn: "/Arn",
        columns: &[("Runbook", "/TargetId"), ("Automatic", "/Automatic")],
        ..Listing::new(
            "Remediations",
            query("config", "DescribeRemediationConfigurations", "/RemediationConfigurations/*")
                .with(|rule| json!({"ConfigRuleNames": [rule.id]})),
        )
    }),
    stack: Some(&REMEDIATION_STACK),
    lacks: &[(Facet::Tags, NOT_AT_AWS)],
    ..BASE
};

const REMEDIATION_STACK: StackType = StackType {
    naming: Some(Naming { property: "ConfigRuleName", chars_max: 128, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(remediation(properties.clone())),
        update: |update| vec![remediation(full_definition(update, "ConfigRuleName"))],
        delete: |id, _, _| vec![("DeleteRemediationConfiguration", json!({"ConfigRuleName": id}))],
        on_error: |_, e| {
            if e.code == "RemediationInProgressException" { Reaction::WaitUntilUnused } else { Reaction::Fail }
        },
        ..Calls::NONE
    },
    rules: Rules { defaults: |_| json!({"Automatic": false}), ..Rules::NONE },
    ..StackType::DEFAULT
};

const PACK: ResourceType = ResourceType {
    name: "AWS::Config::ConformancePack",
    arn: Some(ArnForm { name: NameInArn::First, ..ArnForm::new("conformance-pack") }),
    find: Some(Find {
        is_ready: |pack| pack["ConformancePackState"] == "CREATE_COMPLETE",
        is_failed: |pack| pack["ConformancePackState"] == "CREATE_FAILED",
        failure_pointer: Some("/ConformancePackStatusReason"),
        ..Find::new(
            "DescribeConformancePackStatus",
            "/ConformancePackStatusDetails/0",
            |id| json!({"ConformancePackNames": [id]}),
        )
    }),
    listing: Some(Listing {
        id: "/ConformancePackName",
        arn: "/ConformancePackArn",
        columns: &[("Id", "/ConformancePackId")],
        ..Listing::new("Conformance packs", query("config", "DescribeConformancePacks", "/ConformancePackDetails/*"))
    }),
    tagging: Some(
        Tagging::new(|_, pack| json!({"ResourceArn": pack["ConformancePackArn"]}))
            .read_by("ListTagsForResource", "/Tags/*"),
    ),
    stack: Some(&PACK_STACK),
    config: Some(&PACK_ITEM),
    ..BASE
};

const PACK_STACK: StackType = StackType {
    naming: Some(Naming { property: "ConformancePackName", chars_max: 256, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("PutConformancePack", properties.clone().into())),
        update: |update| vec![("PutConformancePack", full_definition(update, "ConformancePackName").into())],
        delete: |id, _, _| vec![("DeleteConformancePack", json!({"ConformancePackName": id}))],
        ..Calls::NONE
    },
    attributes: |_, pack| json!({"ConformancePackArn": pack["ConformancePackArn"]}),
    rules: Rules {
        unordered: &["ConformancePackInputParameters"],
        refused: &["Scope", "Source", "TemplateSSMDocumentDetails"],
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

const PACK_ITEM: ConfigType = ConfigType { are_tags_optional: true, keeps_spelling: true, ..ConfigType::DEFAULT };

/// As at AWS, a recorder starts when there is a channel.
struct Channel;

impl Lifecycle for Channel {
    fn create<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            let recorders = work.request(kind, ("DescribeConfigurationRecorders", json!({}))).await?;
            let attributes = work.create_plain(kind, properties).await?;
            let request = json!({"ConfigurationRecorderName": recorders["ConfigurationRecorders"][0]["name"]});
            work.run_steps(kind, vec![("StartConfigurationRecorder", request)]).await?;
            Ok(attributes)
        })
    }
}
