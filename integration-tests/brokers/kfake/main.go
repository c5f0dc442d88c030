// Command kfake runs three brokers of franz-go's kfake on loopback until it is killed.
//
// It prints the bootstrap servers as one line on stdout, and logs to stderr. To offer another of kfake's options, add a
// flag that appends to `options`.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func main() {
	log.SetFlags(0)
	// The Java admin client fails on fields of kfake's responses: the configs in CreateTopics v5, and the null lists of
	// eligible leaders in DescribeTopicPartitions. Our consumer sends neither request.
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.CreateTopics.Int16(), 4)
	versions.SetMaxKeyVersion(kmsg.DescribeTopicPartitions.Int16(), -1)
	options := []kfake.Opt{
		kfake.NumBrokers(3),
		kfake.MaxVersions(versions),
		kfake.WithLogger(kfake.BasicLogger(os.Stderr, kfake.LogLevelInfo)),
	}
	var logged []int16
	flag.Func("config", "set the broker config `KEY=VALUE`; repeatable", func(setting string) error {
		key, value, found := strings.Cut(setting, "=")
		if !found {
			return errors.New("expected KEY=VALUE")
		}
		options = append(options, kfake.BrokerConfigs(map[string]string{key: value}))
		return nil
	})
	flag.Func("log-requests", "log each request with this `API_KEY` as a line \"request NAME JSON\"; repeatable", func(text string) error {
		key, err := strconv.ParseInt(text, 10, 16)
		logged = append(logged, int16(key))
		return err
	})
	flag.Parse()

	cluster, err := kfake.NewCluster(options...)
	if err != nil {
		log.Fatal(err)
	}
	for _, key := range logged {
		cluster.ControlKey(key, logRequest)
	}
	fmt.Println(strings.Join(cluster.ListenAddrs(), ","))
	select {}
}

// logRequest leaves the response to kfake.
func logRequest(request kmsg.Request) (kmsg.Response, error, bool) {
	fields, err := json.Marshal(request)
	if err != nil {
		log.Fatal(err)
	}
	log.Printf("request %s %s", kmsg.NameForKey(request.Key()), fields)
	return nil, nil, false
}
