schemaVersion: "0.3"
description: Replaces the account's password policy.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  AllowUsersToChangePassword:
    type: Boolean
    description: Whether users may change their own passwords.
    default: false
  HardExpiry:
    type: Boolean
    description: Whether only an administrator can replace an expired password.
    default: false
  RequireLowercaseCharacters:
    type: Boolean
    description: Whether a password needs a lowercase letter.
    default: false
  RequireNumbers:
    type: Boolean
    description: Whether a password needs a digit.
    default: false
  RequireSymbols:
    type: Boolean
    description: Whether a password needs a symbol.
    default: false
  RequireUppercaseCharacters:
    type: Boolean
    description: Whether a password needs an uppercase letter.
    default: false
  MinimumPasswordLength:
    type: Integer
    description: The least number of characters.
    default: 6
  MaxPasswordAge:
    type: Integer
    description: The number of days for which a password is valid, or 0 for no limit.
    default: 0
  PasswordReusePrevention:
    type: Integer
    description: The number of previous passwords that can't be used again.
    default: 0
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: ChooseMembers
    action: aws:branch
    inputs:
      Choices:
        - NextStep: UpdateWithAgeAndReuse
          And:
            - {Variable: "{{ MaxPasswordAge }}", NumericGreater: 0}
            - {Variable: "{{ PasswordReusePrevention }}", NumericGreater: 0}
        - {NextStep: UpdateWithAge, Variable: "{{ MaxPasswordAge }}", NumericGreater: 0}
        - {NextStep: UpdateWithReuse, Variable: "{{ PasswordReusePrevention }}", NumericGreater: 0}
      Default: Update
  - name: UpdateWithAgeAndReuse
    action: aws:executeAwsApi
    isEnd: true
    inputs:
      Service: iam
      Api: UpdateAccountPasswordPolicy
      AllowUsersToChangePassword: "{{ AllowUsersToChangePassword }}"
      HardExpiry: "{{ HardExpiry }}"
      RequireLowercaseCharacters: "{{ RequireLowercaseCharacters }}"
      RequireNumbers: "{{ RequireNumbers }}"
      RequireSymbols: "{{ RequireSymbols }}"
      RequireUppercaseCharacters: "{{ RequireUppercaseCharacters }}"
      MinimumPasswordLength: "{{ MinimumPasswordLength }}"
      MaxPasswordAge: "{{ MaxPasswordAge }}"
      PasswordReusePrevention: "{{ PasswordReusePrevention }}"
  - name: UpdateWithAge
    action: aws:executeAwsApi
    isEnd: true
    inputs:
      Service: iam
      Api: UpdateAccountPasswordPolicy
      AllowUsersToChangePassword: "{{ AllowUsersToChangePassword }}"
      HardExpiry: "{{ HardExpiry }}"
      RequireLowercaseCharacters: "{{ RequireLowercaseCharacters }}"
      RequireNumbers: "{{ RequireNumbers }}"
      RequireSymbols: "{{ RequireSymbols }}"
      RequireUppercaseCharacters: "{{ RequireUppercaseCharacters }}"
      MinimumPasswordLength: "{{ MinimumPasswordLength }}"
      MaxPasswordAge: "{{ MaxPasswordAge }}"
  - name: UpdateWithReuse
    action: aws:executeAwsApi
    isEnd: true
    inputs:
      Service: iam
      Api: UpdateAccountPasswordPolicy
      AllowUsersToChangePassword: "{{ AllowUsersToChangePassword }}"
      HardExpiry: "{{ HardExpiry }}"
      RequireLowercaseCharacters: "{{ RequireLowercaseCharacters }}"
      RequireNumbers: "{{ RequireNumbers }}"
      RequireSymbols: "{{ RequireSymbols }}"
      RequireUppercaseCharacters: "{{ RequireUppercaseCharacters }}"
      MinimumPasswordLength: "{{ MinimumPasswordLength }}"
      PasswordReusePrevention: "{{ PasswordReusePrevention }}"
  - name: Update
    action: aws:executeAwsApi
    inputs:
      Service: iam
      Api: UpdateAccountPasswordPolicy
      AllowUsersToChangePassword: "{{ AllowUsersToChangePassword }}"
      HardExpiry: "{{ HardExpiry }}"
      RequireLowercaseCharacters: "{{ RequireLowercaseCharacters }}"
      RequireNumbers: "{{ RequireNumbers }}"
      RequireSymbols: "{{ RequireSymbols }}"
      RequireUppercaseCharacters: "{{ RequireUppercaseCharacters }}"
      MinimumPasswordLength: "{{ MinimumPasswordLength }}"
