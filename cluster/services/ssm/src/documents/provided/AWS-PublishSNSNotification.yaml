schemaVersion: "0.3"
description: Publishes a message to a topic.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  TopicArn:
    type: String
    description: The ARN of the topic.
  Message:
    type: String
    description: The text of the message.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: PublishSNSNotification
    action: aws:executeAwsApi
    inputs:
      Service: sns
      Api: Publish
      TopicArn: "{{ TopicArn }}"
      Message: "{{ Message }}"
