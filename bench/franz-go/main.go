// Writes keyed records to a topic as fast as franz-go can, and reads them, until it is killed.
package main

import (
	"context"
	"crypto/rand"
	"flag"
	"log"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	bufferedBytes = 4 << 20
	// The producer waits for a consumer that is further behind, so that every record is also read, and from the page cache.
	lagBytesMax = 64 << 20
)

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func consume(client *kgo.Client, received *atomic.Int64) {
	for {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			log.Fatal("fetch failed: ", err)
		}
		received.Add(int64(fetches.NumRecords()))
	}
}

func produce(client *kgo.Client, recordBytes int, received *atomic.Int64) {
	value := make([]byte, recordBytes)
	rand.Read(value)
	check := func(_ *kgo.Record, err error) {
		if err != nil {
			log.Fatal("produce failed: ", err)
		}
	}
	lagMax := int64(lagBytesMax / recordBytes)
	for sent := int64(0); ; sent++ {
		for sent-received.Load() > lagMax {
			time.Sleep(time.Millisecond)
		}
		client.Produce(context.Background(), kgo.KeySliceRecord(strconv.AppendInt(nil, sent, 36), value), check)
	}
}

func main() {
	address := flag.String("address", "", "a broker, as HOST:PORT")
	topic := flag.String("topic", "", "an empty topic")
	recordBytes := flag.Int("record", 1000, "bytes of a record's value")
	flag.Parse()
	if *address == "" || *topic == "" || *recordBytes < 1 || *recordBytes > bufferedBytes {
		log.Fatal("expected --address, --topic, and a --record of 1 byte to 4 MiB")
	}
	var received atomic.Int64
	go consume(connect(kgo.SeedBrokers(*address), kgo.ConsumeTopics(*topic)), &received)
	producer := connect(
		kgo.SeedBrokers(*address),
		kgo.DefaultProduceTopic(*topic),
		kgo.ProducerLinger(5*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(bufferedBytes / *recordBytes),
	)
	produce(producer, *recordBytes, &received)
}
