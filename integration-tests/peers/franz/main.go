// The franz-go peer. Its arguments and output are documented in contract/src/lib.rs. Modes: "default"; "pools", with pools for
// decompressed bytes and records, which are recycled after each poll.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	module      = "github.com/twmb/franz-go"
	pollRecords = 500
)

type arguments struct {
	bootstrapServer, topic, mode string
	ca, group, shareGroup        string
	stamped                      bool
	partitions, passes           int
	records, limit               int64
	write, input, codec          string
	size                         int
	timing
}

type pass struct {
	Client    string    `json:"client"`
	Records   int64     `json:"records"`
	Bytes     int64     `json:"bytes"`
	WallS     float64   `json:"wall_s"`
	CPUS      float64   `json:"cpu_s"`
	MaxRSS    int64     `json:"max_rss"`
	Checksum  string    `json:"checksum"`
	Polls     int64     `json:"polls"`
	Latencies []float64 `json:"latencies_s,omitempty"`
	Progress  *progress `json:"progress,omitempty"`
}

func main() {
	var a arguments
	flag.StringVar(&a.bootstrapServer, "bootstrap-server", "", "address of a broker")
	flag.StringVar(&a.topic, "topic", "", "the topic to read")
	flag.StringVar(&a.mode, "mode", "default", "default or pools")
	flag.IntVar(&a.partitions, "partitions", 0, "how many partitions it has")
	flag.IntVar(&a.passes, "passes", 1, "how many times to read it")
	flag.Int64Var(&a.records, "records", 0, "how many records are in it")
	flag.Int64Var(&a.limit, "limit", 120, "seconds that a pass may take")
	flag.StringVar(&a.ca, "ca", "", "PEM file of the CA to trust; enables TLS")
	flag.StringVar(&a.group, "group", "", "prefix of the groups to join and commit to")
	flag.StringVar(&a.write, "write", "", "enqueue or single; writes instead of reading")
	flag.StringVar(&a.input, "input", "", "the file with the keys and values to write")
	flag.StringVar(&a.codec, "codec", "none", "none, lz4 or zstd")
	flag.StringVar(&a.shareGroup, "share-group", "", "reads as a member of this share group")
	flag.BoolVar(&a.stamped, "stamped", false, "each value begins with the time of its send")
	flag.IntVar(&a.size, "size", 100, "bytes of each value")
	a.timing.register()
	flag.Parse()
	if a.task != "" {
		if err := timed(a); err != nil {
			log.Fatal(err)
		}
		return
	}
	if len(a.options) > 0 {
		log.Fatal("--set needs --timed")
	}
	if a.shareGroup != "" {
		if err := accept(a); err != nil {
			log.Fatal(err)
		}
		return
	}
	if a.write != "" {
		if err := write(a); err != nil {
			log.Fatal(err)
		}
		return
	}
	if a.mode != "default" && a.mode != "pools" {
		log.Fatalf("no mode %q: there are default and pools", a.mode)
	}
	pools := &pools{}
	for index := range a.passes {
		line, err := read(a, index, pools)
		if err == nil {
			err = json.NewEncoder(os.Stdout).Encode(line)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}

// read makes one pass. It creates a new client, because a client cannot restart from the beginning.
func read(a arguments, index int, pools *pools) (pass, error) {
	began, used := time.Now(), cpu()
	options := []kgo.Opt{kgo.SeedBrokers(a.bootstrapServer)}
	maxRecords := 0 // no limit, as in PollFetches
	if a.group == "" {
		options = append(options, beginnings(a))
	} else {
		maxRecords = pollRecords
		options = append(options, kgo.ConsumerGroup(fmt.Sprintf("%s-%d", a.group, index)), kgo.ConsumeTopics(a.topic), kgo.DisableAutoCommit())
	}
	if a.ca != "" {
		pem, err := os.ReadFile(a.ca)
		if err != nil {
			return pass{}, err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	recycle := a.mode == "pools"
	if recycle {
		options = append(options, kgo.WithPools(pools))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return pass{}, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(a.limit)*time.Second)
	defer cancel()
	var count, sum, keys, values, polls int64
	for count < a.records {
		if time.Since(began) > time.Duration(a.limit)*time.Second {
			return pass{}, fmt.Errorf("no more than %d records came within %d s", count, a.limit)
		}
		fetches := client.PollRecords(ctx, maxRecords)
		polls++
		fetches.EachRecord(func(record *kgo.Record) {
			count++
			sum += record.Offset
			keys += int64(len(record.Key))
			values += int64(len(record.Value))
			if recycle {
				record.Recycle()
			}
		})
		if a.group != "" {
			if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
				return pass{}, err
			}
		}
	}
	wall, rss := time.Since(began), int64(0)
	cost := cpu() - used
	if rss, err = maxRSS(); err != nil {
		return pass{}, err
	}
	return pass{
		Client:   version(),
		Records:  count,
		Bytes:    keys + values,
		WallS:    wall.Seconds(),
		CPUS:     cost.Seconds(),
		MaxRSS:   rss,
		Checksum: checksum(sum, keys, values),
		Polls:    polls,
	}, nil
}

// beginnings assigns each partition from its beginning.
func beginnings(a arguments) kgo.Opt {
	offsets := map[int32]kgo.Offset{}
	for partition := range a.partitions {
		offsets[int32(partition)] = kgo.NewOffset().AtStart()
	}
	return kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{a.topic: offsets})
}

func checksum(offsets, keys, values int64) string {
	return strconv.FormatUint(uint64(offsets+31*keys+1_000_003*values), 10)
}

// pools recycles the memory that franz-go would otherwise leave to the garbage collector.
type pools struct{ bytes, records sync.Pool }

func (p *pools) GetDecompressBytes(compressed []byte, _ kgo.CompressionCodecType) []byte {
	if kept, ok := p.bytes.Get().(*[]byte); ok {
		return *kept
	}
	return make([]byte, 0, 4*len(compressed))
}

func (p *pools) PutDecompressBytes(b []byte) { p.bytes.Put(&b) }

func (p *pools) GetRecords(n int) []kgo.Record {
	if kept, ok := p.records.Get().(*[]kgo.Record); ok && cap(*kept) >= n {
		return *kept
	}
	return make([]kgo.Record, n)
}

func (p *pools) PutRecords(r []kgo.Record) { p.records.Put(&r) }

// cpu is the user and system time of all threads.
func cpu() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func maxRSS() (int64, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, err
	}
	for line := range bytes.Lines(status) {
		if rest, found := bytes.CutPrefix(line, []byte("VmHWM:")); found {
			kib, err := strconv.ParseInt(string(bytes.Fields(rest)[0]), 10, 64)
			return kib * 1024, err
		}
	}
	return 0, fmt.Errorf("no VmHWM in /proc/self/status")
}

func version() string {
	name := "franz-go"
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, dependency := range info.Deps {
			if dependency.Path == module {
				return name + " " + dependency.Version[1:]
			}
		}
	}
	return name
}
