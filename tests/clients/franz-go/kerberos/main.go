// franz-go with GSSAPI: writes one record. Its Kerberos is gokrb5, which does not ask for mutual authentication.
// Arguments: broker, krb5.conf, keytab, user, topic, value.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	realms := must(config.Load(os.Args[2]))
	user := client.NewWithKeytab(os.Args[4], realms.LibDefaults.DefaultRealm, must(keytab.Load(os.Args[3])), realms)
	login := kerberos.Auth{Client: user, Service: "kafka", PersistAfterAuth: true}
	producer := must(kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.SASL(login.AsMechanism())))
	defer producer.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	must(producer.ProduceSync(ctx, &kgo.Record{Topic: os.Args[5], Value: []byte(os.Args[6])}).First())
}
