//! IAM's identity providers, service-linked roles and server certificates.

use super::*;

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

pub const OIDC: Kind = Kind {
    name: "AWS::IAM::OIDCProvider",
    service: "iam",
    model: "iam",
    create: |properties| {
        Some(("CreateOpenIDConnectProvider", renamed(properties, &[("ClientIdList", "ClientIDList")], json!({}))))
    },
    id: Id::Created("/OpenIDConnectProviderArn"),
    find: |id| Some(("GetOpenIDConnectProvider", json!({OIDC_ARN: id}))),
    derived_attributes: |id, _| json!({"Arn": id}),
    tagging: Some(Tagging::with(
        "TagOpenIDConnectProvider",
        "UntagOpenIDConnectProvider",
        |id, _| json!({OIDC_ARN: id}),
    )),
    refused: &["ContextProvider", "IdentityCenterInstanceArn"],
    effect: |name, _, new| ignore_removal(&["ThumbprintList"], name, new),
    update: update_oidc,
    delete: |id, _, _| vec![("DeleteOpenIDConnectProvider", json!({OIDC_ARN: id}))],
    ..DEFAULT
};

const METADATA: &[(&str, &str)] = &[("SamlMetadataDocument", "SAMLMetadataDocument")];

pub const SAML: Kind = Kind {
    name: "AWS::IAM::SAMLProvider",
    service: "iam",
    model: "iam",
    naming: Some(Naming { property: "Name", chars_max: 128, is_lowercase: false }),
    create: |properties| Some(("CreateSAMLProvider", renamed(properties, METADATA, json!({})))),
    id: Id::Created("/SAMLProviderArn"),
    find: |id| Some(("GetSAMLProvider", json!({SAML_ARN: id}))),
    attributes: |id, description| json!({"Arn": id, "SamlProviderUUID": description["SAMLProviderUUID"]}),
    tagging: Some(Tagging::with("TagSAMLProvider", "UntagSAMLProvider", |id, _| json!({SAML_ARN: id}))),
    refused: &[
        "AddPrivateKey",
        "AssertionEncryptionMode",
        "ContextProvider",
        "IdentityCenterInstanceArn",
        "PrivateKeyList",
        "RemovePrivateKey",
    ],
    update: |update| {
        vec![("UpdateSAMLProvider", renamed(&update.new.effective, METADATA, json!({SAML_ARN: update.id})))]
    },
    delete: |id, _, _| vec![("DeleteSAMLProvider", json!({SAML_ARN: id}))],
    ..DEFAULT
};

pub const LINKED_ROLE: Kind = Kind {
    name: "AWS::IAM::ServiceLinkedRole",
    service: "iam",
    model: "iam",
    create: |properties| Some(("CreateServiceLinkedRole", properties.clone().into())),
    id: Id::Created("/Role/RoleName"),
    find: |id| Some(("GetRole", json!({"RoleName": id}))),
    description_pointer: "/Role",
    derived_attributes: |id, _| json!({"RoleName": id}),
    defaults: |_| json!({"Description": ""}),
    update: |update| {
        Vec::from_iter(modify("UpdateRole", update.changes(&["Description"]), json!({"RoleName": update.id})))
    },
    delete: |id, _, _| vec![("DeleteServiceLinkedRole", json!({"RoleName": id}))],
    ..DEFAULT
};

const CERTIFICATE_NAME: &str = "ServerCertificateName";

pub const CERTIFICATE: Kind = Kind {
    name: "AWS::IAM::ServerCertificate",
    service: "iam",
    model: "iam",
    naming: Some(Naming { property: CERTIFICATE_NAME, chars_max: 128, is_lowercase: false }),
    create: |properties| Some(("UploadServerCertificate", properties.clone().into())),
    find: |id| Some(("GetServerCertificate", json!({CERTIFICATE_NAME: id}))),
    description_pointer: "/ServerCertificate",
    attributes: |_, description| json!({"Arn": description["ServerCertificateMetadata"]["Arn"]}),
    tagging: Some(Tagging::with(
        "TagServerCertificate",
        "UntagServerCertificate",
        |id, _| json!({CERTIFICATE_NAME: id}),
    )),
    defaults: |_| json!({"Path": "/"}),
    update: |update| {
        vec![("UpdateServerCertificate", json!({CERTIFICATE_NAME: update.id, "NewPath": update.new.value("Path")}))]
    },
    delete: |id, _, _| vec![("DeleteServerCertificate", json!({CERTIFICATE_NAME: id}))],
    ..DEFAULT
};
