#!/bin/sh
# Finds, creates and runs the database servers of the tests, the benchmarks and the demo, whose program contains this file.
#
#     database.sh find KIND PROGRAM                              prints the path of a program, such as psql
#     database.sh [--light] create KIND DIRECTORY                creates DIRECTORY/data
#     database.sh copy postgres DIRECTORY PORT [OPTION...]       creates it with pg_basebackup from the server at PORT
#     database.sh [--light] run KIND DIRECTORY PORT [OPTION...]  creates it if it is missing, and becomes the server
#
# KIND is postgres, mariadb or mysql. The server listens on 127.0.0.1, and `postgres` or `root` logs in without a
# password. It has its default settings, but for the options. INITDB_OPTIONS may have further options for initdb.
#
# --light is for tests: it saves memory and forced writes. A killed server still keeps everything that it has written.
set -eu
# A caller that gives up while the data is created gets no server afterwards.
trap 'exit 1' INT QUIT

# Prints the directories to search. Debian has its servers outside of the PATH, and a directory for each PostgreSQL.
directories() {
    case $kind in
    postgres) echo "${TRIUMVIR_TEST_POSTGRES:-$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -t/ -k5nr):$PATH}" ;;
    mariadb) echo "${TRIUMVIR_TEST_MARIADB:-$PATH:/usr/sbin}" ;;
    mysql) echo "${TRIUMVIR_TEST_MYSQL:?must name the directory of MySQL, since MariaDB has a mysqld, too}" ;;
    esac
}

find_program() {
    directories | tr : '\n' | {
        while read -r directory; do
            # Some directories have only the clients of PostgreSQL.
            [ "$kind" != postgres ] || [ -x "$directory/postgres" ] || continue
            [ -x "$directory/$1" ] && echo "$directory/$1" && exit
        done
        echo "$1 of $kind is not installed: \`cargo xtask test --all\` installs it" >&2
        exit 1
    }
}

# Replaces this process with a program of the server.
become() {
    program=$(find_program "$1")
    shift
    if [ "$kind" != postgres ]; then
        [ "$kind" = mysql ] || set -- ${light:+--innodb-log-file-size=4M} "$@"
        set -- ${light:+--innodb-buffer-pool-size=16M --innodb-flush-method=nosync} "$@"
        # A server removes the temporary files of other servers, so each has its own directory for them.
        set -- --no-defaults --datadir="$PWD/data" --tmpdir="$PWD" "$@"
    elif [ "$as_root" ]; then
        # PostgreSQL refuses to run as root.
        chown nobody .
        exec setpriv --reuid=nobody --regid="$(id -g nobody)" --clear-groups --pdeathsig=keep "$program" "$@"
    fi
    exec "$program" "$@"
}

create() {
    # shellcheck disable=SC2086 # INITDB_OPTIONS has several words.
    case $kind in
    postgres) become initdb --auth=trust --username=postgres ${light:+--no-sync} ${INITDB_OPTIONS-} data ;;
    mariadb) become mariadb-install-db --skip-test-db --auth-root-authentication-method=normal ;;
    *) become mysqld ${as_root:+--user=root} --initialize-insecure ;;
    esac
}

copy() {
    become pg_basebackup -D data -h 127.0.0.1 -U postgres --checkpoint=fast --no-sync -p "$@"
}

run() {
    [ -d data ] || (create)
    port=$1
    shift
    if [ "$kind" = postgres ]; then
        # Without mmap, a killed server leaves its segments in /dev/shm.
        become postgres -D "$PWD/data" -h 127.0.0.1 -p "$port" -k '' ${light:+--dynamic_shared_memory_type=mmap} "$@"
    fi
    set -- ${as_root:+--user=root} --bind-address=127.0.0.1 --port="$port" --socket=socket "$@"
    [ "$kind" = mysql ] || become mariadbd "$@"
    # conda-forge's build of 8.0.30 does not look for the plugins beside its programs.
    plugins=$(cd -P "$(directories)/../lib/plugin" 2>/dev/null && pwd) && set -- --plugin-dir="$plugins" "$@"
    become mysqld --mysqlx=OFF "$@"
}

light='' as_root=''
[ "$1" = --light ] && light=yes && shift
[ "$(id -u)" = 0 ] && as_root=yes
action=$1 kind=$2
case $action in
find) find_program "$3" ;;
create | copy | run)
    mkdir -p "$3"
    cd "$3"
    shift 3
    "$action" "$@"
    ;;
*) echo "$action is not one of find, create, copy and run" >&2 && exit 2 ;;
esac
