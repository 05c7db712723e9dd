// Reads a response of HTTP/1.1, from a replica or from a gateway.

export interface Response {
  status: number;
  text: string;
  /** Whether its connection can take another request. */
  isKept: boolean;
}

const HEAD_MAX = 65_536;

/** Collects the bytes of one response. Throws at anything that is no HTTP. */
export class ResponseReader {
  private readonly steps = this.response();
  private readonly body: Buffer[] = [];
  private unread: Buffer = Buffer.alloc(0);
  private isClosed = false;

  /** Takes more bytes, or none at the end of the connection. Returns the response when it is whole. */
  read(bytes?: Buffer): Response | undefined {
    if (bytes) this.unread = this.unread.length ? Buffer.concat([this.unread, bytes]) : bytes;
    else this.isClosed = true;
    return this.steps.next().value;
  }

  private *response(): Generator<undefined, Response> {
    let head: string, status: number;
    do {
      head = (yield* this.until("\r\n\r\n")).toLowerCase();
      status = Number(/^http\/1\.[01] ([1-5]\d\d)\b/.exec(head)?.[1]);
      if (!status) throw new Error("the answer is no HTTP");
    } while (status < 200);
    const length = /\ncontent-length:(.*)/.exec(head)?.[1];
    if (status === 204 || status === 304) yield* this.take(0);
    else if (/\ntransfer-encoding:.*chunked/.test(head)) yield* this.chunks();
    else yield* this.take(length === undefined ? Infinity : size(length, /^\s*\d+\s*$/));
    const isKept = !this.isClosed && !this.unread.length && !/^http\/1\.0|\nconnection:.*close/.test(head);
    return { status, text: Buffer.concat(this.body).toString(), isKept };
  }

  private *chunks(): Generator<undefined, void> {
    for (let length; (length = size(`0x${(yield* this.until("\r\n")).split(";")[0]}`, /^0x[\da-f]+\s*$/i)); ) {
      yield* this.take(length);
      if (yield* this.until("\r\n")) throw new Error("a chunk of the answer is too long");
    }
    // Trailers end with an empty line.
    while (yield* this.until("\r\n"));
  }

  private *until(end: string): Generator<undefined, string> {
    let at;
    while ((at = this.unread.indexOf(end, 0, "latin1")) < 0) {
      if (this.unread.length > HEAD_MAX) throw new Error("the answer is no HTTP");
      yield;
    }
    const text = this.unread.toString("latin1", 0, at);
    this.unread = this.unread.subarray(at + end.length);
    return text;
  }

  /** Adds to the body. One without a length ends with the connection. */
  private *take(length: number): Generator<undefined, void> {
    for (;;) {
      const bytes = this.unread.subarray(0, length);
      this.body.push(bytes);
      this.unread = this.unread.subarray(bytes.length);
      length -= bytes.length;
      if (!length || (this.isClosed && length === Infinity)) return;
      yield;
    }
  }
}

function size(text: string, form: RegExp): number {
  if (!form.test(text)) throw new Error("the answer has a wrong length");
  return Number(text);
}
