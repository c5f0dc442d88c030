package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const keyBytes = 10

// write makes all passes of a peer that writes, as contract/src/write.rs describes them.
func write(a arguments) error {
	input, err := os.ReadFile(a.input)
	if err != nil {
		return err
	}
	codecs := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}
	codec, found := codecs[a.codec]
	if !found {
		return fmt.Errorf("no codec %q: there are none, lz4 and zstd", a.codec)
	}
	options := []kgo.Opt{kgo.SeedBrokers(a.bootstrapServer), kgo.ProducerBatchCompression(codec)}
	if a.write == "single" {
		options = append(options, kgo.ProducerLinger(0))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, stride := context.Background(), int64(keyBytes+a.size)
	for range a.passes {
		line := pass{Client: version(), Records: a.records, Bytes: a.records * stride}
		began, used := time.Now(), cpu()
		for index := range a.records {
			entry := input[index*stride%int64(len(input)):][:stride]
			record := &kgo.Record{Topic: a.topic, Key: entry[:keyBytes], Value: entry[keyBytes:]}
			if a.write != "single" {
				client.Produce(ctx, record, nil)
				continue
			}
			sent := time.Now()
			if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
				return err
			}
			line.Latencies = append(line.Latencies, time.Since(sent).Seconds())
		}
		if err := client.Flush(ctx); err != nil {
			return err
		}
		line.WallS, line.CPUS = time.Since(began).Seconds(), (cpu() - used).Seconds()
		if line.MaxRSS, err = maxRSS(); err != nil {
			return err
		}
		if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
			return err
		}
	}
	return nil
}
