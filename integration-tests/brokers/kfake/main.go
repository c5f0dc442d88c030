// Command kfake runs three brokers of franz-go's kfake on loopback until it is killed.
//
// It prints the bootstrap servers as one line on stdout, and logs to stderr. To offer another of kfake's options, add a
// flag that appends to `options`.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func main() {
	log.SetFlags(0)
	options := []kfake.Opt{
		kfake.NumBrokers(3),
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
	versions := kversion.Stable()
	flag.Func("release", "offer the requests and features of this Kafka `RELEASE`, such as 3.9", func(text string) error {
		versions = kversion.FromString(text)
		if versions == nil {
			return errors.New("unknown release")
		}
		return nil
	})
	var faults []fault
	flag.Func("fault", "fail requests, as `NAME,API_KEY,CODE,SKIP,COUNT`; repeatable", func(text string) error {
		var f fault
		_, err := fmt.Sscan(strings.ReplaceAll(text, ",", " "), &f.name, &f.key, &f.code, &f.skip, &f.count)
		faults = append(faults, f)
		return err
	})
	flag.Parse()

	// The Java admin client fails on fields of kfake's responses: the configs in CreateTopics v5, and the null lists of
	// eligible leaders in DescribeTopicPartitions. Our consumer sends neither request.
	versions.SetMaxKeyVersion(kmsg.CreateTopics.Int16(), 4)
	versions.SetMaxKeyVersion(kmsg.DescribeTopicPartitions.Int16(), -1)
	cluster, err := kfake.NewCluster(append(options, kfake.MaxVersions(versions))...)
	if err != nil {
		log.Fatal(err)
	}
	for _, key := range logged {
		cluster.ControlKey(key, logRequest)
	}
	for _, f := range faults {
		f.install(cluster)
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

// A fault lets `skip` requests with the API key pass, and then returns the error code for `count` of them, or for all if
// that is -1. In Produce it applies to partition 0 of the topic `name`, and otherwise to the transactional id `name`.
type fault struct {
	name        string
	key, code   int16
	skip, count int
}

// install logs the line "fault NAME API_KEY" when the first request has failed.
func (f fault) install(cluster *kfake.Cluster) {
	// kfake calls When for each topic and partition of a request, so the requests are counted by identity.
	skipped := map[kmsg.Request]bool{}
	injected := kfake.Fault{
		Keys:  []kmsg.Key{kmsg.Key(f.key)},
		Err:   kerr.TypedErrorForCode(f.code),
		Count: f.count,
		When: func(request kmsg.Request) bool {
			if len(skipped) < f.skip {
				skipped[request] = true
			}
			return !skipped[request]
		},
	}
	if kmsg.Key(f.key) == kmsg.Produce {
		injected.Topic = f.name
		injected.Partitions = []int32{0}
	} else {
		injected.TxnID = f.name
	}
	handle := cluster.Fault(injected)
	go func() {
		if handle.Wait(context.Background(), 1) == nil {
			log.Printf("fault %s %d", f.name, f.key)
		}
	}()
}
