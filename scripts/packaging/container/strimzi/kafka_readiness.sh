#!/bin/bash
# Asks the node's agent, and prints its reason for the pod's events.
{ exec 3<>/dev/tcp/127.0.0.1/8080; } 2>/dev/null || { echo "the node is starting"; exit 1; }
printf 'GET /v1/ready/ HTTP/1.0\r\n\r\n' >&3
response=$(cat <&3)
echo "${response##*$'\n'}"
[[ $response == HTTP/1.?" 200 "* ]]
