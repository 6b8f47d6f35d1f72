//! Elastic Beanstalk.

pub mod instance_protocol;
