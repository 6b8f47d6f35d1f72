//! Identity providers, service-linked roles and server certificates.

use super::BASE;
use super::items::{CERTIFICATE_ITEM, OIDC_ITEM, SAML_ITEM, last_segment};
use breakwater_descriptions::json::pick;
use breakwater_descriptions::stack::{
    Calls, Id, Naming, Rules, StackType, Step, Update, ignore_removal, modify, renamed,
};
use breakwater_descriptions::{ArnForm, Find, Listing, NameInArn, ResourceType, Tagging, query};
use serde_json::{Value, json};

const OIDC_ARN: &str = "OpenIDConnectProviderArn";
const SAML_ARN: &str = "SAMLProviderArn";

fn update_oidc(update: &Update<'_>) -> Vec<Step> {
    let client = |operation: &'static str, id: &Value| (operation, json!({OIDC_ARN: update.id, "ClientID": id}));
    let removed = update.removed("ClientIdList").into_iter();
    let mut steps: Vec<Step> = removed.map(|id| client("RemoveClientIDFromOpenIDConnectProvider", id)).collect();
    steps.extend(update.added("ClientIdList").into_iter().map(|id| client("AddClientIDToOpenIDConnectProvider", id)));
    let thumbprints = update.changes(&["ThumbprintList"]);
    steps.extend(modify("UpdateOpenIDConnectProviderThumbprint", thumbprints, json!({OIDC_ARN: update.id})));
    steps
}

pub const OIDC: ResourceType = ResourceType {
    name: "AWS::IAM::OIDCProvider",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("oidc-provider") }),
    find: Some(Find::new("GetOpenIDConnectProvider", "", |id| json!({OIDC_ARN: id}))),
    listing: Some(Listing {
        id: "/Arn",
        arn: "/Arn",
        ..Listing::new(
            "OpenID Connect providers",
            query("iam", "ListOpenIDConnectProviders", "/OpenIDConnectProviderList/*"),
        )
    }),
    tagging: Some(
        Tagging::with("TagOpenIDConnectProvider", "UntagOpenIDConnectProvider", |id, _| json!({OIDC_ARN: id}))
            .listed_by("ListOpenIDConnectProviderTags", "/Tags/*"),
    ),
    stack: Some(&OIDC_STACK),
    config: Some(&OIDC_ITEM),
    ..BASE
};

const OIDC_STACK: StackType = StackType {
    id: Id::Created("/OpenIDConnectProviderArn"),
    calls: Calls {
        create: |properties| {
            Some(("CreateOpenIDConnectProvider", renamed(properties, &[("ClientIdList", "ClientIDList")], json!({}))))
        },
        update: update_oidc,
        delete: |id, _, _| vec![("DeleteOpenIDConnectProvider", json!({OIDC_ARN: id}))],
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Arn": id}),
    rules: Rules {
        refused: &["ContextProvider", "IdentityCenterInstanceArn"],
        effect: |name, _, new| ignore_removal(&["ThumbprintList"], name, new),
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

const METADATA: &[(&str, &str)] = &[("SamlMetadataDocument", "SAMLMetadataDocument")];

pub const SAML: ResourceType = ResourceType {
    name: "AWS::IAM::SAMLProvider",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("saml-provider") }),
    find: Some(Find::new("GetSAMLProvider", "", |id| json!({SAML_ARN: id}))),
    listing: Some(Listing {
        id: "/Arn",
        name: "/Name",
        arn: "/Arn",
        created: "/CreateDate",
        columns: &[("Valid until", "/ValidUntil")],
        ..Listing::new(
            "SAML providers",
            query("iam", "ListSAMLProviders", "/SAMLProviderList/*").map(|provider| {
                let mut picked = pick(&provider, &["Arn", "CreateDate", "ValidUntil"]);
                picked["Name"] = last_segment(&provider["Arn"]);
                picked
            }),
        )
    }),
    tagging: Some(
        Tagging::with("TagSAMLProvider", "UntagSAMLProvider", |id, _| json!({SAML_ARN: id}))
            .listed_by("ListSAMLProviderTags", "/Tags/*"),
    ),
    stack: Some(&SAML_STACK),
    config: Some(&SAML_ITEM),
    ..BASE
};

const SAML_STACK: StackType = StackType {
    naming: Some(Naming { property: "Name", chars_max: 128, is_lowercase: false }),
    id: Id::Created("/SAMLProviderArn"),
    calls: Calls {
        create: |properties| Some(("CreateSAMLProvider", renamed(properties, METADATA, json!({})))),
        update: |update| {
            vec![("UpdateSAMLProvider", renamed(&update.new.effective, METADATA, json!({SAML_ARN: update.id})))]
        },
        delete: |id, _, _| vec![("DeleteSAMLProvider", json!({SAML_ARN: id}))],
        ..Calls::NONE
    },
    attributes: |id, description| json!({"Arn": id, "SamlProviderUUID": description["SAMLProviderUUID"]}),
    rules: Rules {
        refused: &[
            "AddPrivateKey",
            "AssertionEncryptionMode",
            "ContextProvider",
            "IdentityCenterInstanceArn",
            "PrivateKeyList",
            "RemovePrivateKey",
        ],
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

pub const LINKED_ROLE: ResourceType = ResourceType {
    name: "AWS::IAM::ServiceLinkedRole",
    find: Some(Find::new("GetRole", "/Role", |id| json!({"RoleName": id}))),
    stack: Some(&LINKED_ROLE_STACK),
    ..BASE
};

const LINKED_ROLE_STACK: StackType = StackType {
    id: Id::Created("/Role/RoleName"),
    calls: Calls {
        create: |properties| Some(("CreateServiceLinkedRole", properties.clone().into())),
        update: |update| {
            Vec::from_iter(modify("UpdateRole", update.changes(&["Description"]), json!({"RoleName": update.id})))
        },
        delete: |id, _, _| vec![("DeleteServiceLinkedRole", json!({"RoleName": id}))],
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"RoleName": id}),
    rules: Rules { defaults: |_| json!({"Description": ""}), ..Rules::NONE },
    ..StackType::DEFAULT
};

const CERTIFICATE_NAME: &str = "ServerCertificateName";

pub const CERTIFICATE: ResourceType = ResourceType {
    name: "AWS::IAM::ServerCertificate",
    arn: Some(ArnForm { has_id: false, ..ArnForm::new("server-certificate") }),
    find: Some(Find::new("GetServerCertificate", "/ServerCertificate", |id| json!({CERTIFICATE_NAME: id}))),
    listing: Some(Listing {
        id: "/ServerCertificateName",
        arn: "/Arn",
        created: "/UploadDate",
        columns: &[("Expires", "/Expiration")],
        ..Listing::new(
            "Server certificates",
            query("iam", "ListServerCertificates", "/ServerCertificateMetadataList/*"),
        )
    }),
    tagging: Some(
        Tagging::with("TagServerCertificate", "UntagServerCertificate", |id, _| json!({CERTIFICATE_NAME: id}))
            .listed_by("ListServerCertificateTags", "/Tags/*"),
    ),
    stack: Some(&CERTIFICATE_STACK),
    config: Some(&CERTIFICATE_ITEM),
    ..BASE
};

const CERTIFICATE_STACK: StackType = StackType {
    naming: Some(Naming { property: CERTIFICATE_NAME, chars_max: 128, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("UploadServerCertificate", properties.clone().into())),
        update: |update| {
            vec![("UpdateServerCertificate", json!({CERTIFICATE_NAME: update.id, "NewPath": update.new.value("Path")}))]
        },
        delete: |id, _, _| vec![("DeleteServerCertificate", json!({CERTIFICATE_NAME: id}))],
        ..Calls::NONE
    },
    attributes: |_, description| json!({"Arn": description["ServerCertificateMetadata"]["Arn"]}),
    rules: Rules { defaults: |_| json!({"Path": "/"}), ..Rules::NONE },
    ..StackType::DEFAULT
};
