#!/bin/sh
# Prints the pages that say how to set up an installed node. How a node is formatted depends on what it is to be.
#   next-steps.sh DOC-DIR
cat <<PAGES
  a new cluster:        $1/secure/SECURED_CLUSTER.md
  a further node:       $1/operate/CONTROLLERS.md, $1/operate/BROKERS.md
  replacing Kafka:      $1/start/MIGRATION.md
  restoring a backup:   $1/operate/BACKUP.md
  a standalone node:    $1/operate/LOG_DIRS.md
PAGES
