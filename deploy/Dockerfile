# The image of Triumvir: one program, and directories for data and certificates that belong to its user. There is no shell and no
# system library. `cargo xtask image` builds the program, puts it into the directory `root`, and runs this file.
FROM scratch
COPY --chown=65532:65532 root/ /
USER 65532:65532
ENV TRIUMVIR_DATA=/data
VOLUME /data
ENTRYPOINT ["/triumvir"]
