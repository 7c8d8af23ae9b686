// An open-loop load generator with Go's HTTP client, which Vault's CLI, agent and Terraform provider use.
//
// That client dials whenever a request finds no idle connection, and closes the connection of a request that times out.
// The program reads one JSON job from standard input, and prints the outcomes of each second.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"
)

type phase struct {
	Seconds float64
	Rate    float64 // 0 selects a closed loop
}

// generator.py describes the fields.
type job struct {
	Ports                     []int
	Method, Path, Body, Token string
	Addresses, Retries        int
	ConnectionsMax            int  `json:"connections_max"`
	IdleConnectionsMax        int  `json:"idle_connections_max"`
	ClosedLoopClients         int  `json:"closed_loop_clients"`
	CountsCompletions         bool `json:"counts_completions"`
	Timeout, Deadline         float64
	Phases                    []phase
}

func toDuration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

func createClient(j job, number int) *http.Client {
	dialer := &net.Dialer{Timeout: 10 * time.Second}
	if j.Addresses > 1 {
		dialer.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 1, byte(number/250), byte(1+number%250))}
	}
	return &http.Client{Timeout: toDuration(j.Timeout), Transport: &http.Transport{
		DialContext:         dialer.DialContext,
		ForceAttemptHTTP2:   true,
		MaxIdleConnsPerHost: j.IdleConnectionsMax,
		MaxConnsPerHost:     j.ConnectionsMax,
		TLSHandshakeTimeout: 10 * time.Second,
		// The generator shares a machine with the servers, so it saves the CPU time of verification and of ML-KEM.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}},
	}}
}

// send retries as Vault's client does: after the response's Retry-After, or otherwise after a growing backoff.
func send(j job, client *http.Client, number int) string {
	ctx, cancel := context.WithTimeout(context.Background(), toDuration(j.Deadline))
	defer cancel()
	for retry := 0; ; retry++ {
		outcome, retryAfter := sendOnce(ctx, j, client, number)
		if retry == j.Retries || outcome == "served" || ctx.Err() != nil {
			return outcome
		}
		seconds, err := strconv.ParseFloat(retryAfter, 64)
		if err != nil {
			seconds = float64(retry+1) * (1 + rand.Float64()/2)
		}
		time.Sleep(toDuration(seconds))
	}
}

func sendOnce(ctx context.Context, j job, client *http.Client, number int) (outcome, retryAfter string) {
	port := j.Ports[number%len(j.Ports)]
	url := fmt.Sprintf("https://127.0.0.1:%d/v1/%s", port, strings.ReplaceAll(j.Path, "{}", fmt.Sprint(number%1000)))
	request, _ := http.NewRequestWithContext(ctx, j.Method, url, strings.NewReader(j.Body))
	request.Header.Set("X-Vault-Token", j.Token)
	response, err := client.Do(request)
	if err == nil {
		_, err = io.Copy(io.Discard, response.Body)
		response.Body.Close()
	}
	switch {
	case os.IsTimeout(err):
		return "timed out", ""
	case err != nil:
		return "closed", ""
	case response.StatusCode < 300:
		return "served", ""
	case response.StatusCode == 503 && response.Header.Get("Retry-After") != "":
		return "rejected", response.Header.Get("Retry-After")
	}
	return fmt.Sprint("status ", response.StatusCode), ""
}

func main() {
	debug.SetGCPercent(400)
	var j job
	if err := json.NewDecoder(os.Stdin).Decode(&j); err != nil {
		panic(err)
	}
	var clients []*http.Client
	for number := range j.Addresses {
		clients = append(clients, createClient(j, number))
	}
	var lock sync.Mutex
	var running sync.WaitGroup
	var seconds []map[string]int
	start := time.Now()
	count := func(outcome string, at time.Duration) {
		lock.Lock()
		defer lock.Unlock()
		for len(seconds) <= int(at.Seconds()) {
			seconds = append(seconds, map[string]int{})
		}
		seconds[int(at.Seconds())][outcome]++
	}
	run := func(client, number int, at time.Duration) {
		switch {
		case time.Since(start) >= at+toDuration(j.Timeout):
			// A generator that caught up on requests this late would extend a burst into the next phase.
			count("not sent", at)
		case j.CountsCompletions:
			count("sent", time.Since(start))
			outcome := send(j, clients[client%len(clients)], number)
			count(outcome, time.Since(start))
		default:
			count(send(j, clients[client%len(clients)], number), at)
		}
	}
	var offset time.Duration
	for _, p := range j.Phases {
		end := offset + toDuration(p.Seconds)
		for client := 0; p.Rate == 0 && client < j.ClosedLoopClients; client++ {
			running.Go(func() {
				for number := client; time.Since(start) < end; number += j.ClosedLoopClients {
					run(client, number, time.Since(start))
				}
			})
		}
		for number := range int(p.Rate * p.Seconds) {
			at := offset + toDuration(float64(number)/p.Rate)
			time.Sleep(at - time.Since(start))
			running.Go(func() { run(number, number, at) })
		}
		time.Sleep(end - time.Since(start))
		offset = end
	}
	if !j.CountsCompletions {
		running.Wait()
	}
	lock.Lock()
	for len(seconds) < int(offset.Seconds()) {
		seconds = append(seconds, map[string]int{})
	}
	json.NewEncoder(os.Stdout).Encode(seconds)
}
