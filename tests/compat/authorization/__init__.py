"""Requests of every API, sent by users with and without each ACL of `src/server/src/api/authorization/table.rs`, and what Apache
Kafka 4.4.0 answered. After a change of the table or of the cases the answers are recorded anew:

    RECORD=1 BROKER=apache-kafka scripts/test.sh clients scenarios/security/test_authorization.py
"""
