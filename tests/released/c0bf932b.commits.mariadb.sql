DROP TABLE IF EXISTS `outcomes`;
CREATE TABLE `outcomes` (
  `id` text DEFAULT NULL,
  `outcome` text DEFAULT NULL
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `outcomes` VALUES ('mariadb/01a2fd91-ffc7-8f08-84e9-666dacfe020a','committed');
INSERT INTO `outcomes` VALUES ('mariadb/01a2fd91-ffc7-8f08-84e9-000000000000','aborted');
DROP TABLE IF EXISTS `triumvir_branch`;
CREATE TABLE `triumvir_branch` (
  `participant` varchar(40) NOT NULL,
  `txn` char(36) NOT NULL,
  `connection` bigint(20) NOT NULL,
  `began` timestamp(3) NOT NULL DEFAULT current_timestamp(3),
  PRIMARY KEY (`participant`,`txn`)
) ENGINE=InnoDB DEFAULT CHARSET=ascii COLLATE=ascii_bin COMMENT='Triumvir 0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c20';
DROP TABLE IF EXISTS `triumvir_commit`;
CREATE TABLE `triumvir_commit` (
  `id` char(36) CHARACTER SET ascii COLLATE ascii_general_ci NOT NULL,
  `aborted` tinyint(1) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `triumvir_commit` VALUES ('01a2fd91-ffc7-8f08-84e9-000000000000',1);
INSERT INTO `triumvir_commit` VALUES ('01a2fd91-ffc7-8f08-84e9-666dacfe020a',0);
