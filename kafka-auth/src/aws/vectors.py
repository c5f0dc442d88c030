"""Prints vectors.txt: tokens of aws-msk-iam-sasl-signer-python 1.0.2 for fixed keys and a fixed time."""
from datetime import datetime
from unittest.mock import patch

from aws_msk_iam_sasl_signer import MSKAuthTokenProvider as signer
from botocore.credentials import Credentials

with patch("botocore.auth.get_current_datetime", return_value=datetime(2024, 1, 1)):
    for region, session in [("us-east-1", None), ("eu-central-1", "session/a+b=="), ("cn-north-1", "a~b_c.d-e")]:
        token, _ = signer.__construct_auth_token(region, Credentials("AKIDEXAMPLE", "fake/secret+key", session))
        print(region, session or "-", token)
