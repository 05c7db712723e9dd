package tests

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"triumvir.dev/triumvir"
	"triumvir.dev/triumvir/triumvirtest"
)

const issuerConfig = `
[issuer.test]
url = "https://issuer.test"
audience = "triumvir"
keys_file = %q

[[issuer.test.rule]]
claims = { sub = "web" }
role = "client"
`

// A secured is one replica with TLS, which trusts the tokens that the test signs.
type secured struct {
	certs    string
	replicas []string
	key      ed25519.PrivateKey
}

func startSecured(t *testing.T) *secured {
	directory, members := t.TempDir(), "1="+spareAddress(1)
	public, private, err := ed25519.GenerateKey(nil)
	ok(t, err)
	s := &secured{filepath.Join(directory, "certs"), []string{spareAddress(2)}, private}
	keys, config := filepath.Join(directory, "keys.json"), filepath.Join(directory, "server.toml")
	write(keys, fmt.Sprintf(`{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"1","x":%q}]}`, encoded(public)))
	write(config, fmt.Sprintf(issuerConfig, keys))
	run(t, "triumvir", "cert", "init", s.certs, "--replicas", members, "--clients", "web")
	background(t, "triumvir", "server", "--replica", "1", "--initial-cluster", members, "--listen", spareAddress(1), "--config", config,
		"--http-listen", spareAddress(2), "--data", filepath.Join(directory, "data"), "--tls", filepath.Join(s.certs, "replica-1"))
	web := must(triumvir.New(triumvir.Config{Replicas: s.replicas, Credentials: filepath.Join(s.certs, "client-web")}))
	until(t, "a transaction commits", func() bool { return startOrder(t, web) == nil })
	return s
}

func encoded(data []byte) string { return base64.RawURLEncoding.EncodeToString(data) }

func (s *secured) token(left time.Duration) string {
	claims := map[string]any{"iss": "https://issuer.test", "aud": "triumvir", "sub": "web", "exp": time.Now().Add(left).Unix(), "jti": rand.Text()}
	text := encoded([]byte(`{"alg":"EdDSA","kid":"1"}`)) + "." + encoded(must(json.Marshal(claims)))
	return text + "." + encoded(ed25519.Sign(s.key, []byte(text)))
}

// withToken returns a client whose directory has the CA and a valid token.
func (s *secured) withToken(t *testing.T) (_ *triumvir.Client, file string, _ *transcript) {
	directory, logged := t.TempDir(), &transcript{}
	write(filepath.Join(directory, "ca.crt"), string(must(os.ReadFile(filepath.Join(s.certs, "client-web", "ca.crt")))))
	write(filepath.Join(directory, "token"), s.token(time.Hour))
	config := triumvir.Config{Replicas: s.replicas, Credentials: directory, Logger: slog.New(slog.NewTextHandler(logged, nil))}
	return must(triumvir.New(config)), filepath.Join(directory, "token"), logged
}

type transcript struct {
	mu   sync.Mutex
	text []byte
}

func (l *transcript) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, line...)
	return len(line), nil
}

func (l *transcript) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(string(l.text), text)
}

func startOrder(t *testing.T, c *triumvir.Client) error {
	return c.Transact(t.Context(), func(ctx Context, _ *Transaction) error { return errorOf(c.Saga("order").Start(ctx, rand.Text(), nil)) })
}

func untilRefused(t *testing.T, c *triumvir.Client, pattern string) (err error) {
	t.Helper()
	until(t, "a refusal", func() bool { err = startOrder(t, c); return err != nil })
	fails(t, err, triumvir.ErrRefused, pattern)
	return err
}

func TestCredentialsThatChange(t *testing.T) {
	onlyWithPostgres(t)
	s := startSecured(t)
	side := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t) })
	}
	side("a token rotates", s.tokenRotates)
	side("a named token replaces the certificate", s.namedToken)
	side("a worker and a wait go on", s.workerGoesOn)
	side("a certificate is revoked and replaced", s.certificateChanges)
}

func (s *secured) tokenRotates(t *testing.T) {
	web, file, logged := s.withToken(t)
	ok(t, startOrder(t, web))
	expired := s.token(-time.Hour)
	write(file, expired)
	err := untilRefused(t, web, "expired.*TV0053")
	equal(t, strings.Contains(fmt.Sprintf("%v %+v %#v", err, web, web), expired) || logged.count(expired) > 0, false)
	// The refusal makes it read the file at once.
	write(file, "\uFEFF "+s.token(time.Hour)+"\r\n")
	ok(t, startOrder(t, web))

	write(file, "")
	until(t, "the file is read", func() bool { ok(t, startOrder(t, web)); return logged.count(file+" is empty") > 0 })
}

func (s *secured) namedToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "own")
	write(file, s.token(-time.Hour))
	config := triumvir.Config{Replicas: s.replicas, Credentials: filepath.Join(s.certs, "client-web"), TokenFile: file}
	fails(t, startOrder(t, must(triumvir.New(config))), triumvir.ErrRefused, "expired")
	// The machine does not know the cluster's CA.
	config.Credentials, config.Patience = "", 1
	fails(t, startOrder(t, must(triumvir.New(config))), triumvir.ErrUnavailable, "certificate|deadline|timeout")
}

func (s *secured) workerGoesOn(t *testing.T) {
	web, file, logged := s.withToken(t)
	var calls atomic.Int32
	var mayEnd atomic.Bool
	ctx, video := workingWith(t, web, triumvir.Call{Name: "encode", Timeout: time.Minute, Do: func(ctx Context, a *Attempt) (_ any, err error) {
		for calls.Add(1); err == nil && !mayEnd.Load(); time.Sleep(10 * time.Millisecond) {
			err = a.Heartbeat(ctx, nil)
		}
		return nil, err
	}})
	first, end := must(video.Start(ctx, "1", nil)), make(chan error, 1)
	go func() { end <- errorOf(first.Wait(ctx)) }()
	until(t, "the call runs", func() bool { return calls.Load() > 0 })
	write(file, s.token(-time.Hour))
	until(t, "all have been refused", func() bool {
		return logged.count("retries its claim")*logged.count("a renewal has failed")*logged.count("a wait goes on") > 0
	})
	write(file, s.token(time.Hour))
	mayEnd.Store(true)
	ok(t, <-end)
	equal(t, calls.Load(), 1)
	equal(t, must(must(video.Start(ctx, "2", nil)).Wait(ctx)), "done")
	equal(t, logged.count("TV0053"), 3)
}

func (s *secured) certificateChanges(t *testing.T) {
	directory := t.TempDir()
	issue := func(client string) {
		run(t, "triumvir", "cert", "issue", s.certs, "client", client, "--into", directory)
	}
	issue("renewed")
	write(filepath.Join(directory, "token"), "beside a certificate, it is ignored")
	web := must(triumvir.New(triumvir.Config{Replicas: s.replicas, Credentials: directory}))
	ok(t, startOrder(t, web))
	run(t, "triumvir", "access", "revoke", "--certificate", directory, "--because", "a test",
		"--replicas", spareAddress(1), "--tls", filepath.Join(s.certs, "operator-admin"))
	untilRefused(t, web, "TV0053")
	issue("renewed")
	ok(t, startOrder(t, web))
	issue("renewed=saga.other")
	untilRefused(t, web, "TV0053")
}

func TestTokenSettings(t *testing.T) {
	onlyWithPostgres(t)
	file := filepath.Join(t.TempDir(), "own")
	t.Setenv("TRIUMVIR_TOKEN_FILE", file)
	fails(t, errorOf(triumvir.New(triumvir.Config{})), nil, regexp.QuoteMeta(file))
	for _, content := range []string{" \n", "secret\nx: y", "secreté", strings.Repeat("secret", 20_000)} {
		write(file, content)
		_, err := triumvir.New(triumvir.Config{})
		fails(t, err, nil, regexp.QuoteMeta(file))
		equal(t, strings.Contains(fmt.Sprint(err), "secret"), false)
	}
	fails(t, errorOf(triumvir.New(triumvir.Config{TokenFile: "eyJsecret"})), nil, "file: its setting has the token itself")
	write(file, "secret")
	fails(t, errorOf(triumvir.New(triumvir.Config{Replicas: []string{"a:1", "http://b:2"}})), nil, "http://b:2: .* clear text")
	fails(t, errorOf(triumvir.New(triumvir.Config{TokenFile: file, Transport: http.DefaultTransport})), nil, "no effect")

	local := must(triumvirtest.StartLocalCluster(t.Context(), map[string]string{"keys": "kv"}))
	defer local.Close()
	ok(t, must(triumvir.New(triumvir.Config{Replicas: local.Replicas})).Transact(t.Context(), putKey))
}
