//! Elastic Beanstalk's platforms, options and source bundles.
