schemaVersion: "0.3"
description: Stops instances, and waits until they are stopped.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  InstanceId:
    type: StringList
    description: The ids of the instances.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: stopInstances
    action: aws:changeInstanceState
    inputs:
      InstanceIds: "{{ InstanceId }}"
      DesiredState: stopped
