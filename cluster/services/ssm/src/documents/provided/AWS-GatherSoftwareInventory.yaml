schemaVersion: "2.0"
description: Reports the installed packages now.
parameters:
  applications:
    type: String
    description: Whether the packages are reported.
    default: Enabled
    allowedValues: [Enabled, Disabled]
  files:
    type: String
    description: Not supported. It must be empty.
    default: ""
  windowsRegistry: {type: String, description: Has no effect., default: ""}
  awsComponents: {type: String, description: Has no effect., default: Enabled}
  billingInfo: {type: String, description: Has no effect., default: Enabled}
  customInventory: {type: String, description: Has no effect., default: Enabled}
  instanceDetailedInformation: {type: String, description: Has no effect., default: Enabled}
  networkConfig: {type: String, description: Has no effect., default: Enabled}
  services: {type: String, description: Has no effect., default: Enabled}
  windowsRoles: {type: String, description: Has no effect., default: Enabled}
  windowsUpdates: {type: String, description: Has no effect., default: Enabled}
mainSteps:
  - name: collectSoftwareInventoryItems
    action: aws:softwareInventory
    inputs:
      applications: "{{ applications }}"
      files: "{{ files }}"
