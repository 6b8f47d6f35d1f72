//! IAM's types of resource.

mod items;
mod policies;
mod providers;
mod roles;
mod users;

use breakwater_descriptions::{ResourceType, ServiceDescription};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[
        &policies::MANAGED,
        &policies::OF_ROLE,
        &policies::OF_USER,
        &policies::OF_GROUP,
        &providers::OIDC,
        &providers::SAML,
        &providers::LINKED_ROLE,
        &providers::CERTIFICATE,
        &roles::ROLE,
        &roles::POLICY,
        &roles::INSTANCE_PROFILE,
        &users::USER,
        &users::GROUP,
        &users::GROUP_ADDITION,
        &users::ACCESS_KEY,
        &users::MFA_DEVICE,
    ],
    schemas: &[include_str!("../../schemas.json")],
    ..ServiceDescription::new("iam", "AWS Identity and Access Management")
};

const BASE: ResourceType = ResourceType::of_service("iam", "iam");
