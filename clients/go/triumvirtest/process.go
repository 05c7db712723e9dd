package triumvirtest

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// An Option is an option of [NewServer].
type Option struct{ flag string }

// Participant adds a participant as for `triumvir dev`, such as "postgres://localhost/orders" or "kv".
func Participant(name, what string) Option { return Option{"--participant=" + name + "=" + what} }

// Outbox relays the table triumvir_outbox of a participant to these destinations, such as "events" and "saga.order".
func Outbox(name string, destinations ...string) Option {
	return Option{"--outbox=" + name + "=" + strings.Join(destinations, ",")}
}

// A process is a server that prints a line when it is ready, and stops at the end of its standard input.
type process struct {
	command *exec.Cmd
	input   io.Closer
	logFile string
}

// start returns that line. The context limits only the start. Whatever it returns, stop must follow.
func (p *process) start(ctx context.Context, directory string, command *exec.Cmd, options []Option) ([]byte, error) {
	p.logFile = filepath.Join(directory, "server.log")
	log, err := os.Create(p.logFile)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	for _, option := range options {
		command.Args = append(command.Args, option.flag)
	}
	// There it remembers which directory has last used a database. This one does not stay.
	command.Env, command.Stderr = append(environment(), "XDG_STATE_HOME="+directory), log
	if p.input, err = command.StdinPipe(); err != nil {
		return nil, err
	}
	output, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	p.command = command
	defer context.AfterFunc(ctx, func() { p.input.Close() })()
	lines := bufio.NewScanner(output)
	if !lines.Scan() && ctx.Err() == nil {
		return nil, errors.New(p.log())
	}
	return lines.Bytes(), ctx.Err()
}

func (p *process) log() string {
	text, _ := os.ReadFile(p.logFile)
	return string(text)
}

func (p *process) stop() error {
	if p.command == nil {
		return nil
	}
	p.input.Close()
	return p.command.Wait()
}

// environment lacks the settings for another cluster.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), regexp.MustCompile("^TRIUMVIR_(TLS|CREDENTIALS|REPLICAS)=").MatchString)
}
