schemaVersion: "0.3"
description: Creates an image of an instance.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  InstanceId:
    type: String
    description: The id of the instance.
  NoReboot:
    type: Boolean
    description: Whether the instance keeps running meanwhile.
    default: false
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: createImage
    action: aws:createImage
    inputs:
      InstanceId: "{{ InstanceId }}"
      ImageName: "{{ InstanceId }}_{{ global:DATE_TIME }}"
      NoReboot: "{{ NoReboot }}"
outputs:
  - createImage.ImageId
