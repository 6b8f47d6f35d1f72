schemaVersion: "0.3"
description: Encrypts the messages of a topic with a KMS key.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  TopicArn:
    type: String
    description: The ARN of the topic.
  KmsKeyArn:
    type: String
    description: The ARN of the key.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: SetKey
    action: aws:executeAwsApi
    inputs:
      Service: sns
      Api: SetTopicAttributes
      TopicArn: "{{ TopicArn }}"
      AttributeName: KmsMasterKeyId
      AttributeValue: "{{ KmsKeyArn }}"
  - name: VerifyKey
    action: aws:assertAwsResourceProperty
    inputs:
      Service: sns
      Api: GetTopicAttributes
      TopicArn: "{{ TopicArn }}"
      PropertySelector: $.Attributes.KmsMasterKeyId
      DesiredValues: ["{{ KmsKeyArn }}"]
