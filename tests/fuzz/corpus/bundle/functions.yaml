option_settings:
  - {namespace: "aws:elasticbeanstalk:customoption", option_name: Name, value: 'a`{"Ref": "AWS::Region"}`'}
  - {option_name: TOPIC, value: !Ref Topic}
Resources:
  Topic:
    Type: AWS::SNS::Topic
    Properties:
      DisplayName: {"Fn::GetOptionSetting": {OptionName: Name, DefaultValue: b}}
files:
  /etc/name: {mode: "000644", content: '`{"Fn::GetOptionSetting": {"OptionName": "Name"}}` `date`'}
