package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const sampleRecords = 100

// timing holds the options of a timed pass, as contract/src/timed.rs describes them.
type timing struct {
	task, output string
	seconds      float64
	pollRecords  int
	workNanos    int64
	exactlyOnce  bool
	options      []kgo.Opt
}

func (t *timing) register() {
	flag.StringVar(&t.task, "timed", "", "read, write or copy; makes one timed pass")
	flag.StringVar(&t.output, "output", "", "the topic that a timed pass writes, and the group of a copy")
	flag.Float64Var(&t.seconds, "seconds", 4, "the duration of a timed pass")
	flag.IntVar(&t.pollRecords, "poll-records", 0, "the most records of a poll in a timed pass")
	flag.Int64Var(&t.workNanos, "work-ns", 0, "the application's work on each record")
	flag.BoolVar(&t.exactlyOnce, "exactly-once", false, "a copy uses transactions")
	flag.Func("set", "an option of a timed pass, as NAME=NUMBER", t.set)
	flag.Func("set-producer", "the same, because one client reads and writes", t.set)
}

func (t *timing) set(text string) error {
	name, value, _ := strings.Cut(text, "=")
	number, err := strconv.ParseInt(value, 10, 32)
	switch name {
	case "FetchMaxPartitionBytes":
		t.options = append(t.options, kgo.FetchMaxPartitionBytes(int32(number)))
	case "MaxBufferedRecords":
		t.options = append(t.options, kgo.MaxBufferedRecords(int(number)))
	default:
		return fmt.Errorf("this peer has no option %s", name)
	}
	return err
}

type progress struct {
	Counts  []int64  `json:"counts"`
	Samples [][2]any `json:"samples"`
}

type timedPass struct {
	arguments
	progress
	session                      *kgo.GroupTransactSession
	first                        time.Time
	elapsed                      float64
	overslept                    time.Duration
	count, offsets, keys, values int64
}

// timed makes one timed pass.
func timed(a arguments) error {
	p := &timedPass{arguments: a, progress: progress{Counts: make([]int64, a.partitions)}}
	options := append(a.options, kgo.SeedBrokers(a.bootstrapServer), kgo.ProducerBatchCompression(kgo.NoCompression()))
	var task func(context.Context, *kgo.Client) error
	switch a.task {
	case "read":
		task, options = p.readTopic, append(options, beginnings(a))
	case "write":
		task = p.writeInput
	case "copy":
		task, options = p.copyTopic, append(options, kgo.ConsumerGroup(a.output), kgo.ConsumeTopics(a.topic), kgo.DisableAutoCommit())
	default:
		return fmt.Errorf("no task %q: there are read, write and copy", a.task)
	}
	began, used := time.Now(), cpu()
	client, err := p.connect(options)
	if err != nil {
		return err
	}
	if a.exactlyOnce {
		task = p.copyInTransactions
	}
	if err := task(context.Background(), client); err != nil {
		return err
	}
	rss, err := maxRSS()
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(pass{
		Client:   version(),
		Records:  p.count,
		Bytes:    p.keys + p.values,
		WallS:    time.Since(began).Seconds(),
		CPUS:     (cpu() - used).Seconds(),
		MaxRSS:   rss,
		Checksum: checksum(p.offsets, p.keys, p.values),
		Progress: &p.progress,
	})
}

func (p *timedPass) connect(options []kgo.Opt) (client *kgo.Client, err error) {
	if !p.exactlyOnce {
		return kgo.NewClient(options...)
	}
	options = append(options, kgo.TransactionalID(p.output), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if p.session, err = kgo.NewGroupTransactSession(options...); err != nil {
		return nil, err
	}
	return p.session.Client(), nil
}

func (p *timedPass) readTopic(ctx context.Context, client *kgo.Client) error {
	for !p.isOver() {
		fetches := client.PollRecords(ctx, p.pollRecords)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(p.addRead)
	}
	return nil
}

func (p *timedPass) writeInput(ctx context.Context, client *kgo.Client) error {
	input, err := os.ReadFile(p.input)
	if err != nil {
		return err
	}
	for stride := int64(keyBytes + p.size); !p.isOver(); {
		entry := input[p.count*stride%int64(len(input)):][:stride]
		record := &kgo.Record{Topic: p.output, Key: entry[:keyBytes], Value: entry[keyBytes:]}
		p.add(record)
		client.Produce(ctx, record, nil)
	}
	return client.Flush(ctx)
}

func (p *timedPass) copyTopic(ctx context.Context, client *kgo.Client) error {
	for !p.isOver() {
		fetches := client.PollRecords(ctx, p.pollRecords)
		if err := p.forward(ctx, client, fetches); err != nil {
			return err
		}
		if err := client.Flush(ctx); err != nil {
			return err
		}
		if err := client.CommitUncommittedOffsets(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (p *timedPass) copyInTransactions(ctx context.Context, client *kgo.Client) error {
	for !p.isOver() {
		fetches := p.session.PollRecords(ctx, p.pollRecords)
		if err := p.session.Begin(); err != nil {
			return err
		}
		if err := p.forward(ctx, client, fetches); err != nil {
			return err
		}
		if committed, err := p.session.End(ctx, kgo.TryCommit); !committed {
			return fmt.Errorf("a transaction did not commit: %v", err)
		}
	}
	return nil
}

func (p *timedPass) forward(ctx context.Context, client *kgo.Client, fetches kgo.Fetches) error {
	fetches.EachRecord(func(record *kgo.Record) {
		p.addRead(record)
		client.Produce(ctx, &kgo.Record{Topic: p.output, Key: record.Key, Value: record.Value}, nil)
	})
	return fetches.Err()
}

func (p *timedPass) addRead(record *kgo.Record) {
	p.Counts[record.Partition]++
	p.add(record)
}

func (p *timedPass) add(record *kgo.Record) {
	if p.count == 0 {
		p.first = time.Now()
	}
	if p.count%sampleRecords == 0 {
		p.elapsed = time.Since(p.first).Seconds()
		p.Samples = append(p.Samples, [2]any{p.elapsed, p.count})
		if work := time.Duration(p.workNanos * sampleRecords); work > 0 {
			began := time.Now()
			time.Sleep(work - p.overslept)
			p.overslept += time.Since(began) - work
		}
	}
	p.count++
	p.offsets += record.Offset
	p.keys += int64(len(record.Key))
	p.values += int64(len(record.Value))
}

func (p *timedPass) isOver() bool { return p.elapsed >= p.seconds || p.count >= p.records }
