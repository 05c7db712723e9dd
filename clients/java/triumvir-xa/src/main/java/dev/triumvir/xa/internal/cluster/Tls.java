package dev.triumvir.xa.internal.cluster;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import dev.triumvir.xa.internal.support.Log;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** TLS with what ca.crt, tls.crt and tls.key of a directory had at one time. */
public final class Tls {
    private static final Pattern KEY = Pattern.compile("-----BEGIN (RSA |EC )?PRIVATE KEY-----([^-]+)-----END");
    /** The key store exists only in memory. */
    private static final char[] NO_PASSWORD = {};

    private final Path directory;
    private final boolean hasCertificate;
    private final List<String> contents;
    private final SSLSocketFactory factory;

    /** For mTLS. */
    public Tls(Path directory) {
        this(directory, true);
    }

    /** Without a certificate, the directory needs only ca.crt. If it is null then, the JVM's CAs are trusted. */
    Tls(Path directory, boolean hasCertificate) {
        this.directory = directory;
        this.hasCertificate = hasCertificate;
        try {
            // First, so that a change during the load is seen later.
            contents = read();
            factory = load();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            throw unusable(e);
        }
    }

    /** Does the handshake, and checks the replica's host name. */
    public Socket secure(Socket plain, String host, int port) throws IOException {
        var socket = (SSLSocket) factory.createSocket(plain, host, port, true);
        SSLParameters parameters = socket.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        socket.setSSLParameters(parameters);
        socket.startHandshake();
        return socket;
    }

    /** This object, unless the files have changed. */
    Tls renewed() {
        try {
            return read().equals(contents) ? this : new Tls(directory, hasCertificate);
        } catch (IOException e) {
            throw unusable(e);
        }
    }

    private IllegalArgumentException unusable(Exception e) {
        String reason = e instanceof NoSuchFileException ? e.getMessage() + " is missing" : Log.describe(e);
        String needed = hasCertificate ? "ca.crt, tls.crt and tls.key, as `triumvir cert` writes them" : "ca.crt";
        return new IllegalArgumentException(
                directory == null
                        ? "tls: the JVM's CAs cannot be used: " + reason
                        : "tls: " + directory + " must have " + needed + ": " + reason,
                e);
    }

    private List<String> read() throws IOException {
        var texts = new ArrayList<String>();
        if (directory != null) {
            for (String file : hasCertificate ? List.of("ca.crt", "tls.crt", "tls.key") : List.of("ca.crt")) {
                texts.add(Files.readString(directory.resolve(file), ISO_8859_1));
            }
        }
        return texts;
    }

    private SSLSocketFactory load() throws IOException, GeneralSecurityException {
        // Unlike the default context, this one presents no certificate of javax.net.ssl.keyStore.
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(hasCertificate ? keyManagers() : null, directory == null ? null : trustManagers(), null);
        return context.getSocketFactory();
    }

    private TrustManager[] trustManagers() throws IOException, GeneralSecurityException {
        KeyStore authorities = emptyStore();
        for (Certificate authority : certificates("ca.crt")) {
            authorities.setCertificateEntry("ca-" + authorities.size(), authority);
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(authorities);
        return trust.getTrustManagers();
    }

    private KeyManager[] keyManagers() throws IOException, GeneralSecurityException {
        Certificate[] chain = certificates("tls.crt");
        KeyStore own = emptyStore();
        own.setKeyEntry("own", key(chain[0].getPublicKey()), NO_PASSWORD, chain);
        var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        keys.init(own, NO_PASSWORD);
        return keys.getKeyManagers();
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }

    private Certificate[] certificates(String file) throws IOException, GeneralSecurityException {
        try (InputStream in = Files.newInputStream(directory.resolve(file))) {
            Certificate[] found = CertificateFactory.getInstance("X.509")
                    .generateCertificates(in)
                    .toArray(new Certificate[0]);
            if (found.length == 0) {
                throw new GeneralSecurityException(file + " has no certificate");
            }
            return found;
        }
    }

    private PrivateKey key(PublicKey publicKey) throws IOException, GeneralSecurityException {
        Matcher pem = KEY.matcher(Files.readString(directory.resolve("tls.key"), ISO_8859_1));
        if (!pem.find()) {
            throw new GeneralSecurityException("tls.key has no unencrypted private key in PEM");
        }
        byte[] der = Base64.getMimeDecoder().decode(pem.group(2));
        String algorithm = publicKey.getAlgorithm();
        PrivateKey key = KeyFactory.getInstance(algorithm)
                .generatePrivate(new PKCS8EncodedKeySpec(pem.group(1) == null ? der : pkcs8(der, publicKey)));

        var signature = Signature.getInstance(
                switch (algorithm) {
                    case "EC" -> "SHA256withECDSA";
                    case "RSA" -> "SHA256withRSA";
                    default -> algorithm;
                });
        signature.initSign(key);
        signature.update((byte) 0);
        byte[] signed = signature.sign();
        signature.initVerify(publicKey);
        signature.update((byte) 0);
        if (!signature.verify(signed)) {
            throw new GeneralSecurityException("tls.key does not belong to tls.crt");
        }
        return key;
    }

    /**
     * Java reads only PKCS #8, and cert-manager writes PKCS #1 or SEC 1. They lack the algorithm, which the public key
     * has.
     */
    private static byte[] pkcs8(byte[] key, PublicKey publicKey) {
        byte[] info = publicKey.getEncoded();
        int algorithm = 2 + (info[1] < 0 ? info[1] & 0x7f : 0);
        var content = new ByteArrayOutputStream();
        content.writeBytes(new byte[] {2, 1, 0});
        content.writeBytes(Arrays.copyOfRange(info, algorithm, algorithm + 2 + info[algorithm + 1]));
        content.writeBytes(der(0x04, key));
        return der(0x30, content.toByteArray());
    }

    private static byte[] der(int tag, byte[] content) {
        ByteBuffer out = ByteBuffer.allocate(4 + content.length).put((byte) tag);
        if (content.length < 0x80) {
            out.put((byte) content.length);
        } else if (content.length < 0x100) {
            out.put((byte) 0x81).put((byte) content.length);
        } else {
            out.put((byte) 0x82).putShort((short) content.length);
        }
        out.put(content);
        return Arrays.copyOf(out.array(), out.position());
    }
}
