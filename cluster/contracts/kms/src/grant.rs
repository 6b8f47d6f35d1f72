//! Translates grants into policy statements, so that one evaluation covers a key's policy and its grants.

use crate::record::GrantRecord;
use breakwater_policy::{Malformed, Policy, Statement, Use};
use serde_json::{Value, json};

impl GrantRecord {
    /// Returns the statements that allow the grantee to use the key.
    pub fn statements(&self) -> Result<Vec<Statement>, Malformed> {
        let mut statements = Vec::new();
        let mut constrained = Vec::new();
        for operation in &self.operations {
            match operation.as_str() {
                // It is a permission on this grant, not on the key.
                "RetireGrant" => {}
                // It has no encryption context, so constraints don't apply.
                "DescribeKey" => statements.extend(self.allow(&self.grantee, json!("kms:DescribeKey"), json!({}))?),
                "CreateGrant" => {
                    statements.extend(self.allow(&self.grantee, json!("kms:CreateGrant"), self.child_conditions())?);
                }
                other => constrained.push(format!("kms:{other}")),
            }
        }
        if !constrained.is_empty() {
            statements.extend(self.allow(&self.grantee, constrained.into(), self.context_conditions())?);
        }
        Ok(statements)
    }

    /// Returns the statements that allow retiring this grant.
    pub fn retire_statements(&self) -> Vec<Statement> {
        let grantee = self.operations.iter().any(|operation| operation == "RetireGrant").then_some(&self.grantee);
        let principals = self.retiring.iter().chain(grantee);
        principals.filter_map(|name| self.allow(name, json!("kms:RetireGrant"), json!({})).ok()).flatten().collect()
    }

    fn context_conditions(&self) -> Value {
        let mut conditions = json!({});
        for (name, value) in self.context_subset.iter().chain(&self.context_equals) {
            conditions["StringEquals"][format!("kms:EncryptionContext:{name}")] = value.as_str().into();
        }
        if !self.context_equals.is_empty() {
            let names = self.context_equals.keys().map(String::as_str);
            conditions["ForAllValues:StringEquals"]["kms:EncryptionContextKeys"] = names.collect();
        }
        conditions
    }

    /// A child grant has at most its parent's operations, and constraints that are at least as strict. CreateGrant
    /// presents the child's constraints as its encryption context.
    fn child_conditions(&self) -> Value {
        let mut conditions = self.context_conditions();
        conditions["ForAllValues:StringEquals"]["kms:GrantOperations"] = json!(self.operations);
        if !self.context_equals.is_empty() {
            conditions["StringEquals"]["kms:GrantConstraintType"] = "EncryptionContextEquals".into();
        }
        conditions
    }

    fn allow(&self, principal: &str, actions: Value, conditions: Value) -> Result<Vec<Statement>, Malformed> {
        let kind = if principal.ends_with(".amazonaws.com") { "Service" } else { "AWS" };
        let mut statement = json!({"Effect": "Allow", "Principal": {kind: principal}, "Resource": "*"});
        (statement["Action"], statement["Condition"]) = (actions, conditions);
        let document = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
        Ok(Policy::parse(&document, Use::Resource)?.bound_to(&self.principal_ids).statements)
    }
}
