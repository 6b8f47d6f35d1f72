//! Refuses the API calls that inject faults, until the operator allows them.

use breakwater_aws::{About, Arn, Authorizer, AwsError, Call, Principal};
use breakwater_node::{Source, follow_setting};
use std::sync::Arc;
use tokio::sync::watch;

const ACTIONS: [&str; 3] = ["breakwater:InjectFault", "breakwater:EnableRehearsal", "fis:StartExperiment"];

pub fn read_faults_allowed(source: &mut Source) -> bool {
    source.or("faults_allowed", true, "whether API calls may inject faults")
}

pub struct FaultGate {
    authorizer: Arc<dyn Authorizer>,
    is_open: watch::Receiver<bool>,
}

impl FaultGate {
    pub fn around(authorizer: Arc<dyn Authorizer>, is_open: bool, may_change: bool) -> Arc<dyn Authorizer> {
        if is_open && !may_change {
            return authorizer;
        }
        Arc::new(FaultGate { authorizer, is_open: follow_setting(is_open, read_faults_allowed) })
    }
}

impl Authorizer for FaultGate {
    fn authorize(&self, call: &Call, action: &'static str, resource: &Arn, about: &About<'_>) -> Result<(), AwsError> {
        self.authorizer.authorize(call, action, resource, about)?;
        if ACTIONS.contains(&action) && !*self.is_open.borrow() {
            return Err(AwsError::access_denied("Faults are off in this Region until its operator allows them."));
        }
        Ok(())
    }

    fn unique_id(&self, principal: &Principal) -> String {
        self.authorizer.unique_id(principal)
    }
}
