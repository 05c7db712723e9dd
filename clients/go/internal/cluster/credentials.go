package cluster

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

const tokenMax = 64 << 10

// credentials names the files with which a client says who it is. They are replaced while programs run.
type credentials struct {
	ca, certificate, key, token string // each may be empty
}

func credentialsOf(config Config) (credentials, error) {
	c := credentials{token: absolute(cmp.Or(config.TokenFile, os.Getenv("TRIUMVIR_TOKEN_FILE")))}
	directory := absolute(cmp.Or(config.Credentials, os.Getenv("TRIUMVIR_CREDENTIALS")))
	if directory == "" {
		return c, refuseUnprefixed()
	}
	file := func(name string) string { return filepath.Join(directory, name) }
	switch c.ca = file("ca.crt"); {
	case c.token != "":
	case exists(file("token")) && !exists(file("tls.crt")) && !exists(file("tls.key")):
		c.token = file("token")
	default:
		c.certificate, c.key = file("tls.crt"), file("tls.key")
	}
	return c, nil
}

// refuseUnprefixed keeps a client from silently going without the credentials that are meant for it. The application
// may use the variable for something else.
func refuseUnprefixed() error {
	directory := os.Getenv("CREDENTIALS")
	if _, err := os.Stat(filepath.Join(directory, "ca.crt")); directory == "" || err != nil {
		return nil
	}
	return errors.New("triumvir: the variable CREDENTIALS is not read: set TRIUMVIR_CREDENTIALS")
}

// absolute lets the program change its working directory.
func absolute(path string) string {
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// pems has the contents of the files for TLS.
type pems struct{ certificate, key, ca string }

func (c credentials) readPEMs() (pems, error) {
	var contents [3]string
	for i, file := range []string{c.certificate, c.key, c.ca} {
		if file == "" {
			continue
		}
		content, err := os.ReadFile(file)
		if err != nil {
			return pems{}, fmt.Errorf("triumvir: credentials: %w", err)
		}
		contents[i] = string(content)
	}
	return pems{contents[0], contents[1], contents[2]}, nil
}

// tlsConfig returns nil if there is no encryption. A token always has it.
func (c credentials) tlsConfig(p pems) (*tls.Config, error) {
	if c == (credentials{}) {
		return nil, nil
	}
	config := &tls.Config{}
	if c.certificate != "" {
		own, err := tls.X509KeyPair([]byte(p.certificate), []byte(p.key))
		if err != nil {
			return nil, fmt.Errorf("triumvir: credentials: %s: %w", c.certificate, err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	if c.ca != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(p.ca)) {
			return nil, fmt.Errorf("triumvir: credentials: %s has no certificate", c.ca)
		}
	}
	return config, nil
}

// readToken never quotes the file in an error.
func (c credentials) readToken() (string, error) {
	if c.token == "" {
		return "", nil
	}
	var content []byte
	file, err := os.Open(c.token)
	if err == nil {
		defer file.Close()
		content, err = io.ReadAll(io.LimitReader(file, tokenMax+1))
	}
	token := bytes.TrimSpace(bytes.TrimPrefix(content, []byte("\uFEFF")))
	switch {
	case err != nil && strings.HasPrefix(filepath.Base(c.token), "eyJ"): // Every JWT begins like this.
		return "", errors.New("triumvir: token file: its setting has the token itself, and must have a path")
	case err != nil:
		return "", fmt.Errorf("triumvir: token file: %w", err)
	case len(token) == 0:
		return "", fmt.Errorf("triumvir: token file: %s is empty", c.token)
	case len(content) > tokenMax || bytes.ContainsFunc(token, func(r rune) bool { return r < '!' || r > '~' }):
		return "", fmt.Errorf("triumvir: token file: %s must have one token of at most 64 KiB, in ASCII without spaces", c.token)
	}
	return string(token), nil
}
