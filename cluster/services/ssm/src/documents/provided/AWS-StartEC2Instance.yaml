schemaVersion: "0.3"
description: Starts instances, and waits until they run.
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
  - name: startInstances
    action: aws:changeInstanceState
    inputs:
      InstanceIds: "{{ InstanceId }}"
      DesiredState: running
