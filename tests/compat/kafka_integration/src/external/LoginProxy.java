package external;

import org.apache.kafka.common.message.*;
import org.apache.kafka.common.requests.*;

import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;

/**
 * Forwards plain connections to a SASL listener of our node, after logging them in as User:client.
 */
class LoginProxy {
    final int target;
    private final ServerSocket server;

    LoginProxy(int port, int target) throws IOException {
        this.target = target;
        server = new ServerSocket(port, 100, InetAddress.getLoopbackAddress());
        Runner.background(
                () -> {
                    while (true) {
                        Socket client = server.accept();
                        Runner.background(() -> serve(client));
                    }
                });
    }

    private Object serve(Socket client) throws IOException {
        try (client;
                Socket node = new Socket("localhost", target)) {
            client.setTcpNoDelay(true);
            node.setTcpNoDelay(true);
            send(
                    node,
                    new SaslHandshakeRequest(
                            new SaslHandshakeRequestData().setMechanism("PLAIN"), (short) 1));
            send(
                    node,
                    new SaslAuthenticateRequest(
                            new SaslAuthenticateRequestData()
                                    .setAuthBytes("\0client\0dummy".getBytes()),
                            (short) 1));
            Runner.background(
                    () -> {
                        try (node) {
                            return client.getInputStream().transferTo(node.getOutputStream());
                        }
                    });
            return node.getInputStream().transferTo(client.getOutputStream());
        }
    }

    static AbstractResponse send(Socket s, AbstractRequest request) throws IOException {
        var header = new RequestHeader(request.apiKey(), request.version(), "harness", 1);
        ByteBuffer bytes = request.serializeWithHeader(header);
        s.getOutputStream()
                .write(
                        ByteBuffer.allocate(4 + bytes.remaining())
                                .putInt(bytes.remaining())
                                .put(bytes)
                                .array());
        var in = new DataInputStream(s.getInputStream());
        return AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header);
    }

    void close() throws IOException {
        server.close();
    }
}
