//! Nested stacks.

use super::*;
use crate::nesting::NestedStack;

pub const STACK: Kind = Kind {
    name: "AWS::CloudFormation::Stack",
    service: "cloudformation",
    naming: Some(Naming { property: "StackName", chars_max: 128, is_lowercase: false }),
    handler: Some(&NestedStack),
    ..DEFAULT
};
