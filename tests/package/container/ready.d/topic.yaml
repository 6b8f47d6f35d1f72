Resources:
  Events:
    Type: AWS::SNS::Topic
    Properties: {TopicName: events}
