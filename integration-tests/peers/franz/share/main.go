// franz-go's side of `lab share`: accepts every record of a topic and prints the cost as JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	servers    = flag.String("bootstrap-server", "", "address of a broker")
	topic      = flag.String("topic", "", "the topic to read")
	group      = flag.String("share-group", "", "the share group to join")
	records    = flag.Int64("records", 0, "the number of records in the topic")
	maxRecords = flag.Int("max-records", 500, "records per ShareFetch")
	mode       = flag.String("mode", "batch_optimized", "batch_optimized or record_limit")
	recycle    = flag.Bool("pools", false, "recycle records")
)

func main() {
	flag.Parse()
	options := []kgo.Opt{
		kgo.SeedBrokers(*servers), kgo.ShareGroup(*group), kgo.ConsumeTopics(*topic), kgo.ShareMaxRecords(int32(*maxRecords)),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) }),
	}
	if *mode == "record_limit" {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	if *recycle {
		options = append(options, kgo.WithPools(&pool{}))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()

	var began time.Time
	var before float64
	var count, checksum int64
	for count < *records {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		if count == 0 {
			began = time.Now()
			before, _ = usage()
		}
		fetches.EachRecord(func(record *kgo.Record) {
			count++
			checksum += record.Offset + 31*int64(len(record.Key)) + 1_000_003*int64(len(record.Value))
			if *recycle {
				record.Recycle()
			}
		})
	}
	// Each poll has accepted the records of the previous one. The last confirmation is not timed: it can wait behind a prefetch.
	wall := time.Since(began).Seconds()
	after, rss := usage()
	client.MarkAcks(kgo.AckAccept)
	check(client.FlushAcks(context.Background()))
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"records": count, "wall_s": wall, "cpu_s": after - before, "max_rss": rss, "checksum": strconv.FormatUint(uint64(checksum), 10),
	}))
}

func usage() (cpuSeconds float64, maxRSS int64) {
	var used syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return float64(used.Utime.Nano()+used.Stime.Nano()) / 1e9, used.Maxrss * 1024
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

type pool struct{ sync.Pool }

func (p *pool) GetRecords(n int) []kgo.Record {
	if kept, ok := p.Get().(*[]kgo.Record); ok && cap(*kept) >= n {
		return *kept
	}
	return make([]kgo.Record, n)
}

func (p *pool) PutRecords(records []kgo.Record) { p.Put(&records) }
