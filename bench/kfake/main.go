// kfake, the broker of franz-go, with its data on disk: kfake PORT DIR. The bench measures it with --kfake.
package main

import (
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/twmb/franz-go/pkg/kfake"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: kfake PORT DIR")
	}
	port, err := strconv.Atoi(os.Args[1])
	if err != nil {
		log.Fatalf("invalid port: %v", err)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	cluster, err := kfake.NewCluster(kfake.Ports(port), kfake.DataDir(os.Args[2]))
	if err != nil {
		log.Fatal(err)
	}
	<-stop
	cluster.Close()
}
