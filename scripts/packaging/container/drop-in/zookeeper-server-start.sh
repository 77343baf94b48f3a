#!/bin/bash
# Testcontainers starts a ZooKeeper beside the broker unless it is told to use KRaft, and may wait for that port.
echo "corelog needs no ZooKeeper. Port 2181 accepts connections and answers nothing."
exec nc -d -k -l 2181 >/dev/null
