package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// login is one case of harness/logins.py.
type login struct {
	Address, Mechanism, User, Password, CA, Certificate, Topic, Value string
	Delegated                                                         bool
	Seconds                                                           float64
}

// logins prints `ok` or the error for each case on standard input.
func logins(ctx context.Context) error {
	var all []login
	if err := json.NewDecoder(os.Stdin).Decode(&all); err != nil {
		return err
	}
	for _, one := range all {
		if err := one.roundTrip(ctx); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
	return nil
}

func (l login) options() []kgo.Opt {
	options := []kgo.Opt{kgo.SeedBrokers(l.Address), kgo.DisableClientMetrics()}
	salted := scram.Auth{User: l.User, Pass: l.Password, IsToken: l.Delegated}
	switch l.Mechanism {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: l.User, Pass: l.Password}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(salted.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(salted.AsSha512Mechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: l.Password}.AsMechanism()))
	}
	if l.CA == "" {
		return options
	}
	authority, err := os.ReadFile(l.CA)
	if err != nil {
		fail(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if l.Certificate != "" {
		own, err := tls.LoadX509KeyPair(l.Certificate, l.Certificate)
		if err != nil {
			fail(err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	return append(options, kgo.DialTLSConfig(config))
}

func (l login) roundTrip(ctx context.Context) error {
	producer, err := kgo.NewClient(l.options()...)
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := producer.Ping(ctx); err != nil {
		return err
	}
	var record *kgo.Record
	for _, idle := range []float64{0, l.Seconds} {
		time.Sleep(time.Duration(idle * float64(time.Second)))
		record = &kgo.Record{Topic: l.Topic, Value: []byte(l.Value)}
		if err := producer.ProduceSync(ctx, record).FirstErr(); err != nil {
			return err
		}
	}
	from := map[string]map[int32]kgo.Offset{l.Topic: {record.Partition: kgo.NewOffset().At(record.Offset)}}
	consumer, err := kgo.NewClient(append(l.options(), kgo.ConsumePartitions(from))...)
	if err != nil {
		return err
	}
	defer consumer.Close()
	fetches := consumer.PollRecords(ctx, 1)
	if fetches.Err() == nil && string(fetches.Records()[0].Value) != l.Value {
		return errors.New("read another record")
	}
	return fetches.Err()
}
