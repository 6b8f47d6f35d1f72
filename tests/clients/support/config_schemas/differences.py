"""How recorded items differ from AWS's schemas, by reason and type.

`-` is a member that the items lack, `+` one that the schema lacks, and `!` one of another type. A path that begins with a
dot leads into the configuration, and any other into the supplementary configuration.
"""

# It may only shrink.
DIFFERENCES_MAX = 137

UNSET = "The tested resource doesn't use the setting. An item has it when its resource does."

DIFFERENCES = {
    UNSET: {
        "CloudFormation::Stack": "-ParentStackId",
        "Config::ConfigurationRecorder": "-.RecordingGroup.RecordingStrategy",
        "DynamoDB::Table": "-.ssedescription",
        "EC2::EIPAssociation": "-.InstanceId",
        "FIS::ExperimentTemplate": "-.LogConfiguration",
        "S3::Bucket": """
            -BucketCrossOriginConfiguration -BucketWebsiteConfiguration -ObjectLockConfiguration
            -BucketLifecycleConfiguration.rules.abortIncompleteMultipartUpload
            -BucketLifecycleConfiguration.rules.filter.predicate.operands
            -BucketLifecycleConfiguration.rules.noncurrentVersionExpiration
            -BucketLifecycleConfiguration.rules.noncurrentVersionTransitions -BucketLifecycleConfiguration.rules.prefix
            -BucketLifecycleConfiguration.rules.transitions.date
            -ServerSideEncryptionConfiguration.rules.applyServerSideEncryptionByDefault.kmsMasterKeyID
        """,
        "SNS::Topic": "-.ContentBasedDeduplication -.FifoTopic -.KmsMasterKeyId",
        "SecretsManager::RotationSchedule": "-.RotationRules.Duration -.RotationRules.ScheduleExpression",
        "SecretsManager::Secret": """
            -.KMSKeyId -.RotationRules.RotationDuration -.RotationRules.RotationScheduleExpression
        """,
    },
    "The region lacks the feature.": {
        "AutoScaling::AutoScalingGroup": "-.mixedInstancesPolicy.launchTemplate.overrides.instanceRequirements.vcpuCount",
        "DynamoDB::Table": "-.replicas.kmsmasterKeyId",
        "EC2::VPCGatewayAttachment": "-.VpnGatewayId",
        "ElasticLoadBalancingV2::TargetGroup": "-.QuicCidEncryption -.QuicCidEncryptionEnabled",
        "FIS::ExperimentTemplate": "-.ExperimentReportConfiguration",
        "Logs::LogGroup": """
            -.BearerTokenAuthenticationEnabled -.DataProtectionPolicy -.FieldIndexPolicies -.ResourcePolicyDocument
        """,
        "S3::Bucket": "-BucketVersioningConfiguration.isMfaDeleteEnabled",
        "SNS::Topic": """
            -.ApplicationFailureFeedbackRoleArn
            -.ApplicationSuccessFeedbackRoleArn -.ApplicationSuccessFeedbackSampleRate -.FirehoseFailureFeedbackRoleArn
            -.FirehoseSuccessFeedbackRoleArn -.FirehoseSuccessFeedbackSampleRate -.HTTPFailureFeedbackRoleArn
            -.HTTPSuccessFeedbackRoleArn -.HTTPSuccessFeedbackSampleRate -.LambdaFailureFeedbackRoleArn
            -.LambdaSuccessFeedbackRoleArn -.LambdaSuccessFeedbackSampleRate -.SQSFailureFeedbackRoleArn
            -.SQSSuccessFeedbackRoleArn -.SQSSuccessFeedbackSampleRate
        """,
        "SSM::Document": "-.Attachments -.Requires",
        "SecretsManager::RotationSchedule": "-.ExternalSecretRotationMetadata -.ExternalSecretRotationRoleArn",
    },
    "The description of the resource doesn't have it.": {
        "CloudFormation::Stack": """
            -StackDriftDetectionInformation -StackResourceSummaries.deletionPolicy
            -StackResourceSummaries.updateReplacePolicy
        """,
        "CloudWatch::Alarm": "-.creationId",
        "Config::ConfigurationRecorder": "-.Recording",
        "Config::ConformancePack": "-.Scope -.Source -.TemplateBody -.TemplateS3Uri -.TemplateSSMDocumentDetails -.Type",
        "EC2::EIPAssociation": "-.EIP",
        "ElasticLoadBalancingV2::LoadBalancer": "-.securityGroupsEvaluationMode -.securityGroupsForPrivateLink",
        "IAM::ServerCertificate": "-.PrivateKey",
        "SSM::ManagedInstanceInventory": "-instanceStatus",
        "SecretsManager::ResourcePolicy": "-.BlockPublicPolicy",
        "SecretsManager::RotationSchedule": "-.HostedRotationLambda -.RotateImmediatelyOnUpdate",
        "SecretsManager::Secret": "-.RotationOccurringAsScheduled -.RotationRules.AutomaticallyAfterHours",
    },
    "It changes with every step of a stack's operation, and each change would be an item.": {
        "CloudFormation::Stack": """
            -StackResourceSummaries.driftInformation -StackResourceSummaries.lastUpdatedTimestamp
            -StackResourceSummaries.resourceStatus -StackResourceSummaries.resourceStatusReason
        """,
    },
    "An instance's state is an object with a numeric code, as in the API. Only the index of AWS's queries differs.": {
        "EC2::Instance": "!.state.code -.state.value",
    },
    "AWS's items have it too, but it can't be queried there.": {
        "ElasticLoadBalancingV2::LoadBalancer": "+LoadBalancerAttributes",
        "S3::Bucket": "+AccessControlList +BucketNotificationConfiguration +BucketPolicy +BucketReplicationConfiguration.rules",
        "SQS::Queue": "+.Policy +.RedrivePolicy",
    },
    "Managed rules need it.": {
        "CloudTrail::Trail": "+BucketPublicAccessBlock",
        "DynamoDB::Table": "+ScalableTargets +ScalingPolicies",
        "ElasticBeanstalk::Environment": "+OptionSettings",
        "ElasticLoadBalancingV2::LoadBalancer": "+Listeners",
        "IAM::User": "+AccessKeys +LoginProfile",
        "Lambda::Function": "+Policy",
    },
    "Items of earlier releases have it, so queries and rules may read it.": {
        "Config::ConfigurationRecorder": "+.Arn +.RecordingScope",
        "Config::ConformancePack": "+.ConformancePackId +.LastUpdateRequestedTime",
        "DynamoDB::Table": "+ContinuousBackups",
        "EC2::SubnetNetworkAclAssociation": "+.Id",
        "EC2::VPCGatewayAttachment": "+.Id",
        "IAM::InstanceProfile": "+.CreateDate +.InstanceProfileId",
        "IAM::OIDCProvider": "+.ClientIDList +.CreateDate",
        "IAM::Role": "+AttachedManagedPolicies +RolePolicyList",
        "IAM::SAMLProvider": "+.CreateDate +.ValidUntil",
        "IAM::ServerCertificate": "+.Expiration +.ServerCertificateId +.UploadDate",
        "IAM::User": "+AttachedManagedPolicies +GroupList +UserPolicyList",
        "InspectorV2::Filter": "+.CreatedAt",
        "KMS::Alias": "+.AliasArn +.CreationDate",
        "KMS::Key": "+KeyRotation",
        "S3::Bucket": """
            +BucketLifecycleConfiguration.rules.expiration +BucketLifecycleConfiguration.rules.filter.and
            +BucketLifecycleConfiguration.rules.iD +BucketLifecycleConfiguration.transitionDefaultMinimumObjectSize
            +ServerSideEncryptionConfiguration.rules.applyServerSideEncryptionByDefault.sSEAlgorithm
        """,
        "SNS::Topic": "+.displayName +.effectiveDeliveryPolicy +.owner +.policy +.topicArn",
        "SSM::Document": "+.CreatedDate +.DocumentVersion +.Owner +.PlatformTypes +.SchemaVersion",
        "SecretsManager::Secret": "+.RotationRules.automaticallyAfterDays +.rotationRules.AutomaticallyAfterDays",
    },
}
