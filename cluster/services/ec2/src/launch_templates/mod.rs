//! Launch templates: numbered, immutable versions of the members of RunInstances.

mod data;
mod record;
mod templates;
mod versions;

pub use data::merge_launch_template;
pub use record::TemplateReference;

use crate::Operations;
use crate::errors::unsupported;
use crate::operation::entry;

pub const OPERATIONS: Operations = &[
    entry::<templates::CreateLaunchTemplate>().refuses(&["Operator"], unsupported),
    entry::<templates::ModifyLaunchTemplate>(),
    entry::<templates::DeleteLaunchTemplate>(),
    entry::<templates::DescribeLaunchTemplates>().ignores(&["IncludeManagedResources"]),
    entry::<versions::CreateLaunchTemplateVersion>(),
    entry::<versions::DeleteLaunchTemplateVersions>(),
    entry::<versions::DescribeLaunchTemplateVersions>().ignores(&["IncludeManagedResources"]),
];
