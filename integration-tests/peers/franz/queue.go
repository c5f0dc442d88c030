package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// accept makes the one pass of a share group's member, as contract/src/share.rs describes it.
func accept(a arguments) error {
	began, used := time.Now(), cpu()
	client, err := kgo.NewClient(kgo.SeedBrokers(a.bootstrapServer), kgo.ShareGroup(a.shareGroup), kgo.ConsumeTopics(a.topic))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(a.limit)*time.Second)
	defer cancel()
	line := pass{Client: version()}
	var offsets, keys, values int64
	for line.Records < a.records {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(record *kgo.Record) {
			if a.stamped {
				sent := time.UnixMicro(int64(binary.BigEndian.Uint64(record.Value)))
				line.Latencies = append(line.Latencies, time.Since(sent).Seconds())
			}
			line.Records++
			offsets += record.Offset
			keys += int64(len(record.Key))
			values += int64(len(record.Value))
		})
	}
	client.MarkAcks(kgo.AckAccept)
	line.WallS, line.CPUS = time.Since(began).Seconds(), (cpu() - used).Seconds()
	line.Bytes, line.Checksum = keys+values, checksum(offsets, keys, values)
	if line.MaxRSS, err = maxRSS(); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(line)
}
